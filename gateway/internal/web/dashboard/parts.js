// Small pieces that several panels share.

import { crowded, seatOf } from './colours.js'
import { h } from './dom.js'
import { state } from './feed.js'

// Among many nodes, only a marked one has its colour, as on the ring.
const hue = (name, marked = false) => (!state.table || crowded(state.table.nodes) && !marked ? 'crowd' : 'n' + seatOf(name))

// zoneOf returns the zone of a node without the machine, which the same field names.
/** @param {Api['Node']} node */
export const zoneOf = ({ zone = '' }) => zone.replace(/(^|\/)machine=.*/s, '')

export const dot = (name, marked = false) => h('i', { class: `dot ${hue(name, marked)}`, 'aria-hidden': 'true' })

// bar shows a part of 1, with a mark where the fair share ends.
/** @param {number} part @param {{name?: string, mark?: number, tone?: string}} [looks] */
export const bar = (part, { name, mark, tone } = {}) => h('span', { class: `bar ${tone ?? (name ? hue(name) : '')}`, 'aria-hidden': 'true' },
  h('b', { style: { width: `${100 * Math.min(1, Math.max(0, part))}%` } }),
  mark !== undefined && h('u', { style: { left: `${100 * Math.min(1, mark)}%` } }))

// spark is a small line of the last seconds, newest at the right.
export function spark(values) {
  const top = Math.max(...values, 1e-9), from = 119 - values.length + 1
  const points = values.map((v, i) => `${from + i},${(21 - 19 * v / top).toFixed(1)}`).join(' ')
  return h('svg', { class: 'spark', viewBox: '0 0 119 22', preserveAspectRatio: 'none', 'aria-hidden': 'true' }, values.length > 1 && h('polyline', { points }))
}

export const button = (text, onclick, props) => h('button', { type: 'button', onclick, ...props }, text)

// literal has the properties of a field whose text the browser must not correct.
export const literal = { spellcheck: 'false', autocomplete: 'off', autocapitalize: 'off', autocorrect: 'off' }

// focusOn gives an element the keyboard, once the page is drawn. If the user has chosen a field meanwhile, that keeps it.
export function focusOn(selector) {
  const before = document.activeElement
  requestAnimationFrame(() => requestAnimationFrame(() => {
    const now = document.activeElement
    if (now === before || !now?.matches('input, textarea')) document.querySelector(selector)?.focus()
  }))
}
