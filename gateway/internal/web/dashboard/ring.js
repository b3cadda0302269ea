// The ring: the still map, and on top of it what moves or follows the pointer. Frames are drawn only while something changes, and less
// often on a slow machine. New figures are drawn at once, so that they are always those of the text beside the ring.

import { crowded, ink, inOrder, legible, onTheme, seatNodes, seatOf } from './colours.js'
import { copiesOf } from './feed.js'
import { drawBands, drawCallouts, drawMates, fitting } from './labels.js'
import { angle, drawMap, tick } from './map.js'
import { briefOf, coreOf } from './names.js'

const TURN = 2 * Math.PI
const FLIGHT = 900           // ms from one node to another
const MOST_FLIGHTS = 240
const SHARE = 1 / 3          // of one processor core, at most
const GAP = .6               // between two bands, in seats
const MANY = 16              // places, above which the nodes sit on a wider circle
export const NOWHERE = { node: -1, partition: -1 }
const ease = t => { const x = Math.min(1, Math.max(0, t)); return x * x * (3 - 2 * x) }
const still = matchMedia('(prefers-reduced-motion: reduce)')

export class Ring {
  // pick is called with {node} or {partition} under the pointer, and whether it was clicked; with null when the pointer leaves.
  constructor(canvas, pick) {
    this.canvas = canvas
    this.pen = canvas.getContext('2d')
    this.layer = document.createElement('canvas')
    this.seats = new Map() // node → {from, to, since}: its angle on the inner circle
    this.places = 0        // on the inner circle: the seats, and the gaps between bands
    this.flights = []
    this.view = null
    this.rest = 0
    this.scale = 1
    this.shape = { centre: 0, small: false, outer: 0, band: 0, thin: 0, inner: 0, circle: 0 } // until the canvas is measured
    new ResizeObserver(() => this.resize()).observe(canvas)
    onTheme(() => this.refresh())
    canvas.addEventListener('pointermove', e => pick(this.at(e), false))
    canvas.addEventListener('pointerleave', () => pick(null, false))
    canvas.addEventListener('click', e => pick(this.at(e), true))
  }

  // resize leaves the canvas as it is, stretched, until there is a new picture: a change of its width would clear it.
  resize() {
    this.sized = false
    this.refresh()
  }

  measure() {
    const width = this.canvas.clientWidth, scale = Math.min(devicePixelRatio || 1, 2)
    if (!width) return
    this.sized = true
    for (const c of [this.canvas, this.layer]) c.width = c.height = Math.round(width * scale)
    const centre = width / 2, small = width < 460, outer = centre - (small ? 13 : 36), band = Math.max(11, centre * .07), thin = Math.max(4, centre * .022)
    this.scale = scale
    this.shape = { centre, small, outer, band, thin, inner: outer - band - 2 * thin - 9, circle: 0 }
  }

  // show takes a model: {table, members: Map of node → {state, share, group, band, load}, focus, changing: Set of names, heavy, zoned,
  // stopped: the partitions that cannot serve, lost: zones, hub: {title, lines, part, bad}}.
  show(model, { table = false, flights = [] } = {}) {
    const key = JSON.stringify([model.focus, model.stopped, [...model.changing], [...model.members].map(([n, m]) => [n, m.state, m.band]), model.heavy.map(p => [p.partition, p.hot, p.large])])
    const outdated = table || key !== this.key
    if (outdated && !this.model?.members.size) this.seats.clear() // the zones were not known: sliding to them would mix up the bands
    this.key = key
    this.model = model
    if (outdated) this.seat(model.table.nodes)
    if (flights.length && !still.matches) this.launch(flights)
    this.old ||= outdated
    const figures = JSON.stringify([model.hub, model.table.held])
    if (figures === this.figures) return this.frame()
    this.figures = figures
    this.rest = 0
    this.draw(performance.now())
  }

  refresh() {
    this.old = true
    this.frame()
  }

  frame() { this.asked ||= requestAnimationFrame(now => { this.asked = 0; this.draw(now) }) }

  // seat spreads the nodes over the inner circle, band by band, and lets them slide to new places.
  seat(names) {
    seatNodes(names)
    const now = performance.now(), { members } = this.model, bandOf = name => members.get(name)?.band ?? '', groupOf = name => members.get(name)?.group ?? 0
    const bands = inOrder(new Set(names.map(bandOf))), gap = bands.length > 1 ? Math.max(GAP, names.length / bands.length / 16) : 0
    const bandAt = name => bands.indexOf(bandOf(name))
    this.places = names.length + gap * bands.length
    inOrder(names).sort((a, b) => bandAt(a) - bandAt(b) || groupOf(a) - groupOf(b)).forEach((name, i) => {
      const to = TURN * (i + gap * bandAt(name)) / this.places - TURN / 4, seat = this.seats.get(name)
      if (!seat) this.seats.set(name, { from: to, to, since: -FLIGHT })
      else if (seat.to !== to) this.seats.set(name, { from: this.turn(seat, now), to, since: now })
    })
    for (const name of this.seats.keys()) if (!names.includes(name)) this.seats.delete(name)
  }

  turn(seat, now) { return still.matches ? seat.to : seat.from + (seat.to - seat.from) * ease((now - seat.since) / FLIGHT) }

  spot(node, now = performance.now()) {
    const seat = this.seats.get(this.model.table.nodes[node])
    const a = seat ? this.turn(seat, now) : 0, { centre, circle } = this.shape
    return [centre + circle * Math.cos(a), centre + circle * Math.sin(a)]
  }

  get disc() {
    const { centre, circle } = this.shape, room = circle * Math.sin(Math.PI / Math.max(3, this.places)) * .8
    return Math.max(3.5, Math.min(centre * .125, room))
  }

  // launch spreads what came together over the time until more comes, so that it looks like the stream it is.
  launch(flights) {
    const every = Math.ceil(flights.length / MOST_FLIGHTS), now = performance.now()
    flights.filter((_, i) => i % every === 0).forEach((flight, i, all) => this.flights.push({ ...flight, since: now + 250 * i / all.length }))
    this.flights.splice(0, Math.max(0, this.flights.length - 2 * MOST_FLIGHTS))
  }

  colour(node) {
    const name = this.model.table.nodes[node], m = this.model.members.get(name)
    if (name === undefined) return ink('bad')
    const special = node === this.model.focus.node || this.model.changing.has(name) || this.model.focus.partition >= 0 || (m && m.state !== 'up')
    return crowded(this.model.table.nodes) && !special ? ink(node % 2 ? 'crowd-a' : 'crowd-b') : ink('n' + seatOf(name))
  }

  draw(now) {
    if (!this.model) return
    if (now < this.rest) return this.frame()
    if (!this.sized) this.measure()
    if (!this.shape.centre) return
    this.shape.circle = (this.shape.outer - this.shape.band) * (this.places > MANY ? .68 : .57)
    const begun = performance.now(), { table, focus, changing, heavy, stopped } = this.model
    const sliding = !still.matches && [...this.seats.values()].some(s => now - s.since < FLIGHT)
    if (this.old || sliding) {
      const pen = /** @type {CanvasRenderingContext2D} */ (this.layer.getContext('2d'))
      pen.setTransform(this.scale, 0, 0, this.scale, 0, 0)
      pen.clearRect(0, 0, 2 * this.shape.centre, 2 * this.shape.centre)
      const spots = table.nodes.map((_, i) => this.spot(i, now)), colours = table.nodes.map((_, i) => this.colour(i))
      drawMap(pen, { table, focus, heavy, stopped, ink, shape: this.shape, seat: i => spots[i], colour: i => colours[i] ?? ink('bad'),
        down: i => this.model.members.get(table.nodes[i])?.state === 'down',
        changing: new Set(table.nodes.flatMap((name, i) => (changing.has(name) ? [i] : []))) })
      this.old = false
    }
    const pen = this.pen
    pen.setTransform(1, 0, 0, 1, 0, 0)
    pen.clearRect(0, 0, this.canvas.width, this.canvas.height)
    pen.drawImage(this.layer, 0, 0)
    pen.setTransform(this.scale, 0, 0, this.scale, 0, 0)
    this.flights = this.flights.filter(f => now < f.since + FLIGHT)
    if (!focus.modulo) for (const flight of this.flights) this.drawFlight(pen, flight, (now - flight.since) / FLIGHT)
    const scene = this.scene(now)
    drawBands(pen, scene)
    if (this.model.zoned) drawMates(pen, scene)
    if (focus.partition >= 0) this.drawPartition(pen, focus.partition)
    const labelled = scene.nodes.map((n, i) => ({ ...n, label: this.drawNode(pen, n.name, i, now) }))
    const unnamed = labelled.filter(n => n.marked && n.label !== n.name).map(n => (n.label ? { ...n, brief: n.name } : n)) // the disc has the brief form
    this.drawHub(pen)
    drawCallouts(pen, scene, unnamed)
    const cost = performance.now() - begun
    this.rest = cost > 16 * SHARE ? now + cost / SHARE : 0
    if (this.flights.length || sliding) this.frame()
  }

  // drawFlight draws a moving copy: from the node that had it, past its partition, to the node that has it now.
  drawFlight(pen, { partition, from, to }, t) {
    const { table } = this.model
    if (t < 0 || to < 0 || to >= table.nodes.length || partition >= table.size) return
    const { centre, inner, outer } = this.shape, a = angle(partition + .5, table.size), colour = this.colour(to)
    const [x1, y1] = [centre + inner * .92 * Math.cos(a), centre + inner * .92 * Math.sin(a)], [x2, y2] = this.spot(to)
    const [x0, y0] = from >= 0 && from < table.nodes.length ? this.spot(from) : [x1, y1]
    const at = s => [(1 - s) ** 2 * x0 + 2 * (1 - s) * s * x1 + s * s * x2, (1 - s) ** 2 * y0 + 2 * (1 - s) * s * y1 + s * s * y2]
    const head = ease(t), tail = Math.max(0, head - .16)
    pen.strokeStyle = pen.fillStyle = colour
    pen.lineCap = 'round'
    for (let k = 1; k <= 4; k++) {
      pen.globalAlpha = k / 4
      pen.lineWidth = .6 + k * .5
      pen.beginPath()
      pen.moveTo(...at(tail + (head - tail) * (k - 1) / 4))
      pen.lineTo(...at(tail + (head - tail) * k / 4))
      pen.stroke()
    }
    pen.globalAlpha = 1 - t
    pen.beginPath()
    tick(pen, centre, a - .006, a + .006, outer + 3, outer + 3 + 10 * (1 - t))
    pen.fill()
    pen.globalAlpha = 1
  }

  // drawPartition points at one partition, and leads from it to each of its nodes: a full line to the primary, dotted ones to others.
  drawPartition(pen, partition) {
    const { table } = this.model, { centre, outer, inner } = this.shape, a = angle(partition + .5, table.size)
    const wide = Math.max(Math.PI / table.size, .008), primary = table.primary[partition]
    const others = copiesOf(table, partition).filter(n => n !== primary)
    for (const node of [...others, primary]) {
      if (node < 0) continue
      const [x, y] = this.spot(node)
      pen.strokeStyle = this.colour(node)
      pen.lineWidth = node === primary ? 4 : 2.2
      pen.lineCap = 'round'
      pen.setLineDash(node === primary ? [] : [.1, 6])
      pen.beginPath()
      pen.moveTo(centre + inner * Math.cos(a), centre + inner * Math.sin(a))
      pen.quadraticCurveTo(centre + inner * .72 * Math.cos(a), centre + inner * .72 * Math.sin(a), x, y)
      pen.stroke()
    }
    pen.setLineDash([])
    pen.fillStyle = this.colour(primary)
    pen.beginPath()
    tick(pen, centre, a - wide, a + wide, inner, outer + 4)
    pen.fill()
    const tip = outer + 7, size = this.shape.small ? 7 : 10
    pen.fillStyle = ink('text')
    pen.beginPath()
    pen.moveTo(centre + tip * Math.cos(a), centre + tip * Math.sin(a))
    for (const side of [-1, 1]) {
      pen.lineTo(centre + (tip + 1.5 * size) * Math.cos(a) - side * size * .62 * Math.sin(a), centre + (tip + 1.5 * size) * Math.sin(a) + side * size * .62 * Math.cos(a))
    }
    pen.fill()
  }

  // scene describes the inner circle for labels.js. A node is marked if it changes, is ill or is selected.
  scene(now) {
    const { table, members, changing, focus } = this.model
    return { shape: this.shape, disc: this.disc, hub: this.hub, lost: this.model.lost, nodes: table.nodes.map((name, i) => {
      const { state = 'up', band = '', group = 0 } = members.get(name) ?? {}, seat = this.seats.get(name)
      return { name, brief: briefOf(table.nodes, name), band, group, turn: seat ? this.turn(seat, now) : 0, spot: this.spot(i, now), colour: state === 'down' ? ink('bad') : this.colour(i),
        marked: changing.has(name) || focus.node === i || state !== 'up' && state !== 'drained' }
    }) }
  }

  get hub() { return Math.min((this.shape.outer - this.shape.band) * .24, this.shape.circle - this.disc - 12) }

  // drawNode fills a disc as far as the node has its share of the copies. Its halo grows with its load. It returns what fits of the name.
  drawNode(pen, name, node, now) {
    const { table, members, focus } = this.model, r = this.disc, [x, y] = this.spot(node, now), colour = this.colour(node)
    const m = members.get(name) ?? { state: 'up' }, down = m.state === 'down', held = table.held[node]
    const fair = m.share || table.size * table.replicas / table.nodes.length, level = Math.min(1, held / fair)
    const aside = focus.partition >= 0 ? !copiesOf(table, focus.partition).includes(node) : focus.node >= 0 && focus.node !== node
    const circle = (radius) => { pen.beginPath(); pen.arc(x, y, radius, 0, TURN) }
    if (m.load) {
      circle(r + Math.min(3.5, r * .2) + r * .2 * Math.min(m.load, 3))
      pen.fillStyle = colour
      pen.globalAlpha = aside ? .1 : .4
      pen.fill()
      pen.globalAlpha = 1
    }
    circle(r + Math.min(3.5, r * .2))
    pen.fillStyle = ink('page')
    pen.fill()
    circle(r)
    pen.fillStyle = ink('well')
    pen.fill()
    pen.globalAlpha = aside ? .25 : 1
    pen.save()
    pen.clip()
    pen.fillStyle = down ? ink('idle') : colour
    pen.fillRect(x - r, y + r - 2 * r * level, 2 * r, 2 * r)
    pen.restore()
    pen.lineWidth = r > 12 ? 2 : 1
    pen.strokeStyle = down ? ink('bad') : colour
    pen.setLineDash(down ? [4, 4] : m.state === 'draining' || table.sidelined.has(node) ? [7, 4] : [])
    pen.stroke()
    pen.setLineDash([])
    pen.globalAlpha = 1
    const [label, labelSize] = r < 9 ? ['', 0] : fitting(pen, name, 2 * r - (r < 14 ? 4 : 8), Math.max(10, r * .44), coreOf(table.nodes, name))
    if (!label) return ''
    const covered = !down && !aside && level > .72, on = covered ? legible(colour) : aside ? ink('muted') : ink('text')
    const lines = [[label, labelSize, 680, r < 22 ? 0 : -r * .2]]
    if (r >= 22) lines.push([down ? 'down' : held.toLocaleString('en'), Math.max(10, r * .31), 520, r * .36])
    pen.textAlign = 'center'
    pen.textBaseline = 'middle'
    for (const [text, size, weight, dy] of lines) {
      pen.font = `${weight} ${size}px system-ui, sans-serif`
      if (!covered && level > .3) {
        pen.strokeStyle = ink('well')
        pen.lineWidth = 3.5
        pen.lineJoin = 'round'
        pen.strokeText(text, x, y + dy)
      }
      pen.fillStyle = on
      pen.fillText(text, x, y + dy)
    }
    return label
  }

  drawHub(pen) {
    const { title, lines = [], part, bad } = this.model.hub ?? {}, { centre } = this.shape, r = this.hub
    if (!title || r < 26) return
    pen.beginPath()
    pen.arc(centre, centre, r, 0, TURN)
    pen.fillStyle = ink('panel')
    pen.fill()
    if (part !== undefined) {
      const arc = (colour, turn) => { pen.beginPath(); pen.arc(centre, centre, r - 3, -TURN / 4, turn * TURN - TURN / 4); pen.strokeStyle = colour; pen.stroke() }
      pen.lineWidth = 5
      pen.lineCap = 'round'
      arc(ink('well'), 1)
      if (part > 0) arc(ink('accent'), part)
    }
    pen.textAlign = 'center'
    pen.textBaseline = 'middle'
    pen.fillStyle = ink(bad ? 'bad' : 'text')
    pen.font = `680 ${r * .42}px system-ui, sans-serif`
    pen.fillText(title, centre, centre - r * .14)
    const size = Math.max(10, r * .17)
    pen.fillStyle = ink('muted')
    pen.font = `500 ${size}px system-ui, sans-serif`
    lines.slice(0, r < 44 ? 1 : 2).forEach((line, i) => pen.fillText(line, centre, centre + r * .24 + size * 1.25 * i, 1.55 * r))
  }

  // at is what an event points at: a node, a partition, or null.
  at(event) {
    if (!this.model || !this.shape.centre) return null
    const box = this.canvas.getBoundingClientRect(), { centre, inner, outer } = this.shape, { table } = this.model
    const x = event.clientX - box.left, y = event.clientY - box.top, near = this.disc + 5
    const node = table.nodes.findIndex((_, i) => { const [u, v] = this.spot(i); return Math.hypot(x - u, y - v) < near })
    if (node >= 0) return { node: table.nodes[node] }
    const r = Math.hypot(x - centre, y - centre), turn = (Math.atan2(y - centre, x - centre) / TURN + 1.25) % 1
    return r > inner - 6 && r < outer + 14 ? { partition: Math.min(table.size - 1, Math.floor(turn * table.size)) } : null
  }
}
