// The still part of the ring: a tick for each partition, coloured by its primary, two thin bands for the other replicas, a fringe for
// moving copies, and threads from the nodes to the partitions of which they are the primary. Drawn again only when it changes.

import { crowded } from './colours.js'
import { copiesOf } from './feed.js'

const TURN = 2 * Math.PI
const MOST = { ticks: 2048, threads: 1024 } // of more partitions, every other one is drawn, or fewer: a screen has no more pixels there

export const angle = (partition, size) => TURN * partition / size - TURN / 4

// ticks adds a piece of a band to a path.
export function tick(path, centre, from, to, inner, outer) {
  path.moveTo(centre + inner * Math.cos(from), centre + inner * Math.sin(from))
  path.arc(centre, centre, inner, from, to)
  path.arc(centre, centre, outer, to, from, true)
  path.closePath()
}

// drawMap draws a view: {table, shape, colour, ink, seat, down, focus: {node, partition}, changing, heavy, stopped}. Nodes are places in table.nodes.
export function drawMap(pen, view) {
  if (view.focus.modulo) return drawModulo(pen, view)
  const { table, shape, focus, changing } = view, { centre, outer, band, thin } = shape
  const step = Math.max(1, Math.ceil(table.size / MOST.ticks)), paths = new Map()
  const into = (kind, node) => {
    const key = kind + node
    if (!paths.has(key)) paths.set(key, { kind, node, path: new Path2D() })
    return paths.get(key).path
  }
  for (let p = 0; p < table.size; p += step) {
    const from = angle(p, table.size), to = angle(Math.min(p + step, table.size), table.size), primary = table.primary[p]
    tick(into('primary', primary), centre, from, to, outer - band, outer)
    let lane = 0
    for (const node of copiesOf(table, p)) {
      if (node === primary || lane === 2) continue
      const r = outer - band - 3 - lane++ * (thin + 1.5)
      tick(into('copy', node), centre, from, to, r - thin, r)
    }
    for (const node of table.joining[p]) if (!view.down(node) && !table.sidelined.has(node)) tick(into('joining', node), centre, from, to, outer + 4, outer + 10)
  }
  const aside = node => (focus.node >= 0 ? node !== focus.node : changing.size > 0 && !changing.has(node))
  for (const { kind, node, path } of paths.values()) {
    let alpha = kind === 'copy' ? .5 : 1
    if (focus.partition >= 0) alpha *= .25
    else if (view.stopped.length) alpha *= .6
    if (kind !== 'joining' && aside(node)) alpha *= focus.node >= 0 ? .14 : .3
    pen.globalAlpha = alpha
    pen.fillStyle = view.colour(node)
    pen.fill(path)
  }
  drawThreads(pen, view, aside)
  drawHeavy(pen, view)
  pen.globalAlpha = 1
  drawStopped(pen, view)
  drawScale(pen, view)
}

// drawStopped marks each partition that cannot serve with a red bar across all bands. Even one among thousands is two pixels wide.
function drawStopped(pen, { table, shape: { centre, inner, outer }, ink, stopped }) {
  const half = Math.max(Math.PI / table.size, 1 / outer)
  pen.fillStyle = ink('bad')
  pen.beginPath()
  for (const partition of stopped) {
    const a = angle(partition + .5, table.size)
    tick(pen, centre, a - half, a + half, inner, outer + 10)
  }
  pen.fill()
}

// drawModulo draws what hash mod nodes would do instead: full colours for the partitions that get another node, which is most of them.
function drawModulo(pen, view) {
  const { table, shape, colour, ink, seat, focus: { modulo: { before, after, nodes } } } = view, { centre, outer, band, inner } = shape
  const step = Math.max(1, Math.ceil(table.size / MOST.ticks))
  for (let p = 0; p < table.size; p += step) {
    const node = nodes[p % after], stays = p % before === p % after, a = angle(p + step / 2, table.size), [cos, sin] = [Math.cos(a), Math.sin(a)]
    pen.fillStyle = pen.strokeStyle = node < 0 ? ink('text') : colour(node)
    pen.globalAlpha = stays ? .16 : 1
    pen.beginPath()
    tick(pen, centre, angle(p, table.size), angle(Math.min(p + step, table.size), table.size), outer - band, outer)
    pen.fill()
    if (stays || node < 0) continue
    const [x, y] = seat(node)
    pen.globalAlpha = .5
    pen.lineWidth = shape.small ? .6 : .8
    pen.beginPath()
    pen.moveTo(centre + inner * cos, centre + inner * sin)
    pen.quadraticCurveTo(centre + inner * .52 * cos, centre + inner * .52 * sin, x, y)
    pen.stroke()
  }
  pen.globalAlpha = 1
  drawScale(pen, view)
}

// drawThreads strokes each thread for itself: where many run together, they look like one strong one.
function drawThreads(pen, { table, shape, colour, seat, focus, changing }, aside) {
  const step = Math.max(1, Math.ceil(table.size / MOST.threads)), r = shape.inner
  pen.lineWidth = shape.small ? .6 : .8
  for (let p = 0; p < table.size; p += step) {
    const node = table.primary[p]
    if (node < 0 || focus.node >= 0 && node !== focus.node) continue
    const a = angle(p + .5, table.size), [x, y] = seat(node), cos = Math.cos(a), sin = Math.sin(a)
    pen.globalAlpha = focus.partition >= 0 ? .05 : focus.node >= 0 ? .5 : !changing.size ? .26 : aside(node) ? .08 : .6
    pen.strokeStyle = colour(node)
    pen.beginPath()
    pen.moveTo(shape.centre + r * cos, shape.centre + r * sin)
    pen.quadraticCurveTo(shape.centre + r * .52 * cos, shape.centre + r * .52 * sin, x, y)
    pen.stroke()
  }
}

// drawHeavy marks each hot partition with a dot and a strong thread to its primary, and each large one with a square.
function drawHeavy(pen, { table, shape, colour, ink, seat, focus, heavy }) {
  const { centre, inner, outer, small } = shape, size = small ? 4 : 6
  for (const { partition, hot, large } of heavy) {
    if (partition >= table.size) continue
    const node = table.primary[partition], a = angle(partition + .5, table.size), at = r => [centre + r * Math.cos(a), centre + r * Math.sin(a)]
    pen.globalAlpha = focus.partition >= 0 && focus.partition !== partition || focus.node >= 0 && node !== focus.node ? .2 : 1
    pen.fillStyle = pen.strokeStyle = crowded(table.nodes) ? ink('warn') : colour(node)
    if (hot && node >= 0) {
      pen.lineWidth = small ? 2 : 3
      pen.beginPath()
      pen.moveTo(...at(inner))
      pen.quadraticCurveTo(...at(inner * .52), ...seat(node))
      pen.stroke()
    }
    const [x, y] = at(outer + size + 3)
    pen.beginPath()
    if (large) pen.rect(x - size, y - size, 2 * size, 2 * size)
    else pen.arc(x, y, size, 0, TURN)
    pen.fill()
    pen.lineWidth = 1.5
    pen.strokeStyle = ink('page')
    pen.stroke()
  }
}

function drawScale(pen, { table, shape, ink }) {
  if (shape.small || table.size < 8) return
  pen.fillStyle = ink('faint')
  pen.font = '11px ui-monospace, Menlo, Consolas, monospace'
  pen.textAlign = 'center'
  pen.textBaseline = 'middle'
  for (let k = 0; k < 8; k++) {
    const a = angle(k, 8), r = shape.outer + 25
    pen.save()
    pen.translate(shape.centre + r * Math.cos(a), shape.centre + r * Math.sin(a))
    if (table.size > 1024) pen.rotate(a + (k > 2 && k < 6 ? -1 : 1) * Math.PI / 2) // longer numbers fit only along the ring
    pen.fillText(String(Math.round(table.size * k / 8)), 0, 0)
    pen.restore()
  }
}
