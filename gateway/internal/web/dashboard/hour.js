// The last hour, also from before the page was opened.

import { h } from './dom.js'
import { state } from './feed.js'
import { silentGateways, starts } from './members.js'
import { bytes, clock, latency, short } from './text.js'

const HOUR = 36e5, GAP = 15e3 // ms; where figures are missing for longer, the line has a gap
const WIDTH = 360, HEIGHT = 30

// line draws the values of one kind, newest at the right.
function line(points, kind, top) {
  const from = points.at(-1).at - HOUR
  const path = points.map((p, i) => `${i === 0 || p.at - points[i - 1].at > GAP ? 'M' : 'L'}${((p.at - from) / HOUR * WIDTH).toFixed(1)} ${(HEIGHT - 2 - (HEIGHT - 4) * p[kind] / top).toFixed(1)}`)
  return h('svg', { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: 'none', 'aria-hidden': 'true' }, h('path', { d: path.join('') }))
}

export function hour() {
  const points = state.hour
  if (points.length < 2) return null
  const row = (name, kind, text) => {
    const top = Math.max(...points.map(p => p[kind]))
    return h('div', {}, h('dt', {}, name), h('dd', {}, line(points, kind, top || 1), h('span', {}, top ? `up to ${text(top)}` : 'none seen')))
  }
  const first = Math.max(points[0].at, points[points.length - 1].at - HOUR)
  const hasGaps = points.some((p, i) => (points[i + 1]?.at ?? state.at) - p.at > GAP) || silentGateways().length > 0
    || starts().some(s => s.role === 'gateway' && s.at > first)
  return h('section', { class: 'card hour' }, h('header', {}, h('h2', {}, 'Last hour'), h('span', { class: 'muted' }, `since ${clock(first)}`)),
    h('dl', {}, row('Requests', 'requests', n => `${short(n)}/s`), row('Errors', 'errors', n => `${short(n)}/s`), row('Latency, p99', 'p99', latency),
      row('Moves', 'moving', n => `${bytes(n)}/s`)),
    hasGaps && h('p', { class: 'foot muted' }, 'A part of this time was not measured, so more requests may have failed.'))
}
