// Requests and their latency in the last minutes, with marks for the changes of the cluster and their causes.

import { changes } from './account.js'
import { h } from './dom.js'
import { state } from './feed.js'
import { briefOf } from './names.js'
import { nounOf } from './story.js'
import { clock, count, latency, short } from './text.js'

const WINDOW = { least: 6e4, most: 18e4 } // ms; it grows with the figures
const GAP = { second: 4e3, hour: 15e3 } // ms; where figures are missing for longer, the line has a gap
const LEFT = 50, RIGHT = 6
const LANES = 2, LANE = 13, LETTER = 7 // of the labels of marks, in pixels
const PLOT = 46, BETWEEN = 28, LEAST_BAR = 6

const marked = { node_down: ['fails', 'bad'], node_up: ['returns', 'good'], sidelined: ['is sidelined', 'bad'], returned: ['is back', 'good'] }
const begun = { join: ['joins', 'join'], drain: ['drains', 'drain'], remove: ['leaves', 'leave'] } // of one node, and of several
const finished = { join: ['has its share', 'have their shares'], undrain: ['has its share'], drain: ['is drained', 'are drained'], remove: ['is removed', 'are removed'],
  replace: ['is replaced'] }

const named = node => briefOf(state.table?.nodes ?? [], node)
const sentence = ({ nodes }, [one, several]) => (nodes.length > 1 ? `${count(nodes.length, 'node')} ${several}` : `${named(nodes[0])} ${one}`)

// marks lists what happened between two times, oldest first. The nodes that have formed the cluster get no mark.
function marks(from, to) {
  const { events, history } = state, formed = events.find(e => e.type === 'formed')?.id ?? 0, all = changes(state)
  const mark = (time, text, tone) => ({ at: new Date(time).getTime(), text, tone })
  return [
    ...events.filter(e => e.type in marked && e.id > formed).map(e => mark(e.time, `${e.node ? named(e.node) : 'one of many nodes'} ${marked[e.type][0]}`, marked[e.type][1])),
    ...history.filter((p, i) => p.hot && history[i - 1]?.known && !history[i - 1].hot).map(p => mark(p.at, 'hot partitions', 'warn')),
    // Of the events about rebalancing, only those for heavy partitions have a count.
    ...events.filter(e => e.type === 'rebalance' && e.count).map(e => mark(e.time, 'rebalancing', 'good')),
    ...all.filter(c => c.kind in begun && c.state !== 'canceled').map(c => mark(c.started, sentence(c, begun[c.kind]), 'plain')),
    ...all.filter(c => c.state === 'canceled').map(c => mark(c.ended, `${nounOf(c)} undone`, 'plain')),
    ...all.filter(c => c.state === 'done').map(c => mark(c.ended, c.kind in finished ? sentence(c, finished[c.kind]) : 'moves done', 'good')),
  ].filter(m => m.at >= from && m.at <= to).sort((a, b) => a.at - b.at).slice(-40)
}

// The page has a point for each second that it has seen. For the time before, the gateway has one for every 10 s.
function points(from) {
  const seconds = state.history.map((p, i, all) => ({ ...p, gap: all[i + 1]?.known ? GAP.second : 0 })).filter(p => p.known && p.at >= from)
  const first = seconds[0]?.at ?? Infinity
  return [...state.hour.filter(p => p.at >= from && p.at < first).map(p => ({ ...p, gap: GAP.hour })), ...seconds]
}

// roundUp returns 1, 2 or 5 times a power of ten.
function roundUp(n) {
  const power = 10 ** Math.floor(Math.log10(n))
  return power * ([1, 2, 5].find(f => f * power >= n) ?? 10)
}

// A scale has ticks, and part, which maps a value to 0..1.
function rates(values) {
  const top = roundUp(Math.max(10, ...values))
  return { ticks: [0, top / 2, top], text: short, part: v => v / top }
}

// Latencies are on a logarithmic scale, because a failover takes a thousand times as long as a read.
function latencies(values) {
  const high = Math.max(5, ...values.map(v => Math.ceil(Math.log10(v)))), low = Math.min(3, ...values.map(v => Math.floor(Math.log10(v))))
  const ticks = (high - low) % 2 ? [low, high] : [low, (low + high) / 2, high] // more would touch
  return { ticks: ticks.map(power => 10 ** power), text: v => latency(v).replace('.0 ', ' '), part: v => (Math.log10(v) - low) / (high - low) }
}

// labels puts each label into a lane where it covers no other. The newest come first; a label without room is left out.
function labels(all, x, width) {
  const free = Array(LANES).fill(width)
  return [...all].reverse().map(m => {
    const size = m.text.length * LETTER, begin = Math.max(0, Math.min(x(m.at) - size / 2, width - size)), lane = free.findIndex(end => begin + size <= end)
    if (lane >= 0) free[lane] = begin - 6
    return { ...m, lane, middle: begin + size / 2 }
  })
}

// chart draws the time until now into so many pixels.
export function chart(width, now) {
  const all = points(now - WINDOW.most), from = Math.min(now - WINDOW.least, all[0]?.at ?? now), shown = marks(from, now)
  const x = at => +(LEFT + (width - LEFT - RIGHT) * (at - from) / (now - from)).toFixed(1)
  const tops = [LANES * LANE + 20, LANES * LANE + 20 + PLOT + BETWEEN], bottom = tops[1] + PLOT
  const plot = (top, name, scale, lines) => {
    const y = value => (top + PLOT * (1 - scale.part(value))).toFixed(1)
    const path = (kind, has) => all.map((p, i) => {
      const before = all[i - 1]
      return has(p) ? `${before && has(before) && p.at - before.at <= before.gap ? 'L' : 'M'}${x(p.at)} ${y(p[kind])}h0` : ''
    }).join('')
    return h('g', {}, h('text', { class: 'axis', x: LEFT, y: top - 6 }, name),
      scale.ticks.map(v => [h('line', { class: 'grid', x1: LEFT, x2: width - RIGHT, y1: y(v), y2: y(v) }), h('text', { class: 'tick', x: LEFT - 6, y: y(v) }, scale.text(v))]),
      lines.map(([kind, has]) => h('path', { class: kind, d: path(kind, has) })))
  }
  const every = [15e3, 3e4, 6e4].find(ms => x(from + ms) - LEFT > 70) ?? 6e4, times = []
  for (let at = Math.ceil(from / every) * every; at <= now; at += every) if (x(at) < width - 26) times.push(at)
  // Errors have a scale of their own: beside thousands of requests, a few would lie on the axis.
  const errors = Math.max(0, ...all.map(p => p.errors)), base = tops[0] + PLOT
  const bars = all.filter(p => p.errors > 0).map(p => `M${x(p.at)} ${base}v${-Math.max(LEAST_BAR, PLOT * .6 * p.errors / errors).toFixed(1)}`).join('')
  const last = all.at(-1)
  const spoken = last ? `${short(last.requests)} requests a second${last.p99 ? `, p99 ${latency(last.p99)}` : ''}.${shown.map(m => ` ${clock(m.at)}: ${m.text}.`).join('')}` : 'No figures yet.'
  return h('svg', { viewBox: `0 0 ${width} ${bottom + 20}`, role: 'img', 'aria-label': `Requests and latency in the last minutes. ${spoken}` },
    h('g', {}, labels(shown, x, width).map(m => h('g', { class: `mark ${m.tone}` },
      h('line', { x1: x(m.at), x2: x(m.at), y1: m.lane < 0 ? tops[0] : (LANES - m.lane) * LANE, y2: bottom }),
      m.lane >= 0 && h('text', { x: m.middle.toFixed(1), y: (LANES - m.lane) * LANE - 3 }, m.text)))),
    plot(tops[0], errors ? `Requests/s; errors in red, up to ${short(errors)}/s` : 'Requests/s', rates(all.map(p => p.requests)), [['requests', () => true]]),
    h('path', { class: 'errors', d: bars }),
    plot(tops[1], 'Latency, p99', latencies(all.map(p => p.p99).filter(Boolean)), [['p99', p => p.p99 > 0]]),
    h('g', {}, times.map(at => h('text', { class: 'time', x: x(at), y: bottom + 16 }, clock(at)))))
}
