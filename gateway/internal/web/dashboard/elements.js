// One page of a Redis collection, as a table.

import { h } from './dom.js'
import { button } from './parts.js'
import { bytes, count, hex, number, visible } from './text.js'

export const ROWS = 20
export const kinds = {
  hash: { name: 'Redis hash', columns: ['Field', 'Value'] },
  set: { name: 'Redis set', columns: ['Member'] },
  zset: { name: 'Redis sorted set', columns: ['Member', 'Score'] },
  list: { name: 'Redis list', columns: ['Element'] },
  stream: { name: 'Redis stream', columns: ['ID', 'Fields'] },
}

/** @param {Api['Text']} t */
const text = (t, isName = false) => [t.base64 ? [h('i', {}, 'hex '), hex(t.base64, Infinity)] : isName ? visible(t.text ?? '') : t.text, t.omitted ? h('i', {}, ` … and ${bytes(t.omitted)}`) : null]

/** @param {Api['Element']} entry */
function streamCells({ texts: [id, ...fields], omitted }) {
  const pairs = fields.map((name, i) => i % 2 === 0 && h('div', {}, h('b', {}, text(name, true)), ' ', text(fields[i + 1])))
  return [text(id), [pairs, omitted ? h('i', {}, `and ${count(omitted / 2, 'more field')}`) : null]]
}

// elements shows the page that begins at a position. Pages of large elements are shorter, so trail has the positions of the pages
// before. move is called with a new position and its trail.
/** @param {Api['Elements']} page @param {number} from @param {number[]} trail */
export function elements({ type, total, elements: rows }, from, trail, move) {
  const to = from + rows.length, last = Math.max(0, total - ROWS)
  const cells = e => (type === 'stream' ? streamCells(e) : e.texts.map((t, i) => text(t, i === 0 && type !== 'list')))
  const jump = e => { if (e.target.value) move(Math.max(0, Math.min(Math.floor(e.target.value), total - 1)), []) }
  return h('div', { key: 'elements', class: `elements ${type}` },
    rows.length > 0 && h('div', { key: `rows ${from}`, class: 'rows', tabindex: 0, role: 'group', 'aria-label': 'Elements' }, h('table', {},
      h('thead', {}, h('tr', {}, ['#', ...kinds[type]?.columns ?? []].map(name => h('th', { scope: 'col' }, name)))),
      h('tbody', {}, rows.map((e, i) => h('tr', {}, h('td', {}, number(from + i)), cells(e).map(cell => h('td', {}, cell))))))),
    h('p', { key: 'pages', class: 'actions' }, h('span', { class: 'muted grow' }, count(total, 'element')),
      (from > 0 || to < total) && h('span', { class: 'actions' },
        h('input', { type: 'number', min: 0, placeholder: 'Go to #', 'aria-label': 'Go to position', onchange: jump }),
        button('Previous', () => move(Math.min(trail.at(-1) ?? Math.max(0, from - ROWS), Math.max(0, total - 1)), trail.slice(0, -1)), { disabled: from === 0 }),
        button('Next', () => move(to, [...trail.slice(-1000), from]), { disabled: to >= total }),
        button('Last', () => move(Math.max(last, to), []), { disabled: to >= total }))),
    h('p', { class: 'muted' }, 'This page only reads a collection. Change it with a Redis client.'))
}
