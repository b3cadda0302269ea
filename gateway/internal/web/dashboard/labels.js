// The labels of the ring's inner circle: bands for zones or groups, and the names of nodes whose discs are too small for them.
// A label without room is left out, so none covers another.

import { ink } from './colours.js'

const TURN = 2 * Math.PI
const SMALLEST = 9.5 // px, of a font
const font = size => `680 ${size}px system-ui, sans-serif`

/**
 * @typedef {{name: string, brief: string, band: string, group: number, turn: number, spot: [number, number], colour: string, marked: boolean}} Seated
 * @typedef {{shape: {centre: number, circle: number, inner: number}, disc: number, hub: number, nodes: Seated[], lost: string[]}} Scene
 */

// fitting returns a name and a size with which it fits into a width. If the name is too long, a shorter form may do.
export function fitting(pen, name, width, size, shorter = (/\d+$/.exec(name) ?? /[^-_. ]+$/.exec(name))?.[0] ?? name) {
  pen.font = font(size)
  for (const text of [name, shorter]) {
    const fits = Math.min(size, size * width / pen.measureText(text).width)
    if (fits >= SMALLEST) return [text, fits]
  }
  return ['', 0]
}

// drawBands draws a band behind the nodes of each zone or group, and its name outside.
/** @param {CanvasRenderingContext2D} pen @param {Scene} scene */
export function drawBands(pen, { shape: { centre, circle, inner }, disc, nodes, lost }) {
  const half = disc * 1.15 + 3, r = circle + half + 10, bands = new Map()
  for (const n of nodes) if (n.band) bands.set(n.band, [...bands.get(n.band) ?? [], n.turn])
  for (const [name, turns] of bands) {
    const from = Math.min(...turns), to = Math.max(...turns) + 1e-3, middle = (from + to) / 2, down = lost.includes(name)
    pen.lineCap = 'round'
    for (const [colour, width, alpha] of [down ? ['bad', 2 * half + 5, 1] : ['faint', 2 * half + 2, .8], ['panel', 2 * half, .9]]) {
      Object.assign(pen, { strokeStyle: ink(String(colour)), lineWidth: width, globalAlpha: alpha })
      pen.beginPath()
      pen.arc(centre, centre, circle, from, to)
      pen.stroke()
    }
    pen.globalAlpha = 1
    // A straight label stays within its part of the circle, and its ends stay clear of the partitions.
    const part = TURN * turns.length / nodes.length, own = 2 * (r - 7) * Math.tan(Math.min(part * .4, 1))
    const [text, size] = fitting(pen, name, Math.min(own, 2 * Math.sqrt(Math.max(0, (inner + 4) ** 2 - (r + 5) ** 2))), 12)
    if (!text) continue
    pen.save()
    pen.translate(centre + r * Math.cos(middle), centre + r * Math.sin(middle))
    pen.rotate(middle + (Math.sin(middle) > 0 ? -1 : 1) * TURN / 4)
    Object.assign(pen, { font: font(size), textAlign: 'center', textBaseline: 'middle', lineJoin: 'round', lineWidth: 5, strokeStyle: ink('page'), fillStyle: ink(down ? 'bad' : 'text') })
    pen.strokeText(text, 0, 0)
    pen.fillText(text, 0, 0)
    pen.restore()
  }
}

// drawMates links each marked node with the others of its group, which sit in other zones.
/** @param {CanvasRenderingContext2D} pen @param {Scene} scene */
export function drawMates(pen, { nodes }) {
  Object.assign(pen, { lineWidth: 1.4, lineCap: 'butt', globalAlpha: .8 })
  pen.setLineDash([5, 4])
  for (const n of nodes.filter(one => one.marked && one.group)) {
    pen.strokeStyle = n.colour
    pen.beginPath()
    for (const mate of nodes.filter(other => other.group === n.group && other !== n)) {
      pen.moveTo(...n.spot)
      pen.lineTo(...mate.spot)
    }
    pen.stroke()
  }
  pen.setLineDash([])
  pen.globalAlpha = 1
}

// drawCallouts names nodes between their circle and the hub.
/** @param {CanvasRenderingContext2D} pen @param {Scene} scene @param {Seated[]} named */
export function drawCallouts(pen, { shape: { centre, circle }, disc, hub }, named) {
  const HEIGHT = 18, taken = []
  Object.assign(pen, { font: font(11.5), textAlign: 'center', textBaseline: 'middle', lineWidth: 1.4 })
  for (const n of named) {
    const widthOf = text => pen.measureText(text).width + 12
    const free = (place, width) => {
      const [x, y] = place, [dx, dy] = [Math.abs(x - centre), Math.abs(y - centre)]
      return Math.hypot(dx + width / 2, dy + HEIGHT / 2) < circle - disc - 3 && Math.hypot(Math.max(0, dx - width / 2), Math.max(0, dy - HEIGHT / 2)) > hub + 1
        && taken.every(other => Math.abs(x - other.x) > (width + other.width) / 2 + 2 || Math.abs(y - other.y) > HEIGHT + 2)
    }
    const places = [0, .12, -.12, .25, -.25, .4, -.4].flatMap(aside => [16, 22, 28, 34, 40, 48, 56, 64].map(inward => circle - disc - inward)
      .map(r => [centre + r * Math.cos(n.turn + aside), centre + r * Math.sin(n.turn + aside)]))
    const placeOf = form => places.find(at => free(at, widthOf(form)))
    const text = placeOf(n.name) ? n.name : n.brief, place = placeOf(text)
    if (place) taken.push({ x: place[0], y: place[1], width: widthOf(text), n, text })
  }
  for (const { x, y, n } of taken) {
    pen.strokeStyle = n.colour
    pen.beginPath()
    pen.moveTo(n.spot[0] - disc * Math.cos(n.turn), n.spot[1] - disc * Math.sin(n.turn))
    pen.lineTo(x, y)
    pen.stroke()
  }
  for (const { x, y, width, n, text } of taken) {
    Object.assign(pen, { strokeStyle: n.colour, fillStyle: ink('panel') })
    pen.beginPath()
    pen.roundRect(x - width / 2, y - HEIGHT / 2, width, HEIGHT, HEIGHT / 2)
    pen.fill()
    pen.stroke()
    pen.fillStyle = ink('text')
    pen.fillText(text, x, y + .5)
  }
}
