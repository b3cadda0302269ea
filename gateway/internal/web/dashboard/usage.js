// The Space view: keys and bytes for each next part of the name, and the largest keys. It measures only when it is opened or
// asked to, because that takes the nodes some work.

import { h } from './dom.js'
import { call } from './feed.js'
import { parameter } from './key.js'
import { reasonOf, silenceOf } from './outage.js'
import { bar, button, focusOn, literal } from './parts.js'
import { bytes, clock, count, nameOf, number, percent, short, span } from './text.js'

const PARTS = 50

/** @type {{prefix: import('./key.js').Name, typed: string, due: boolean, usage: Api['Usage']?, at: number, error: string}} */
const space = { prefix: { key: '' }, typed: '', due: true, usage: null, at: 0, error: '' }

// route follows the address of this view, which may name a prefix.
/** @param {URLSearchParams} query */
export function route(query) {
  const encoded = query.get('prefix_base64'), prefix = encoded ? { key_base64: encoded } : { key: query.get('prefix') ?? '' }
  Object.assign(space, { prefix, typed: prefix.key ?? '', due: true, usage: null })
}

/** @param {import('./key.js').Name} prefix */
const query = prefix => (prefix.key === undefined ? `prefix_base64=${encodeURIComponent(prefix.key_base64 ?? '')}` : parameter('prefix', prefix))
/** @param {import('./key.js').Name} prefix */
const address = prefix => '#/space' + (prefix.key === '' ? '' : `?${query(prefix)}`)

let newest = 0, reading = false // answers to older requests are dropped

async function measure(changed) {
  const mine = ++newest
  let result
  Object.assign(space, { due: false, error: '' })
  reading = true
  try {
    result = { usage: await call('GET', `v1/usage?${query(space.prefix)}&limit=${PARTS}`), at: Date.now() }
  } catch (e) {
    result = { usage: null, error: reasonOf(e) }
  }
  if (mine !== newest) return
  Object.assign(space, result)
  reading = false
  changed()
}

// above returns the prefixes that lead to the shown one.
function above() {
  const parts = space.prefix.key?.match(/[^/:]*[/:]|.+/gs) ?? []
  return ['', ...parts.slice(0, -1).map((_, i) => parts.slice(0, i + 1).join(''))].slice(-4)
}

/** @param {Api['Usage']} u */
function partsTable(u) {
  /** @param {Api['Amount']} a */
  const row = (key, name, a, share = true) => {
    const about = a.estimate ? '~' : '', part = a.bytes / u.total.bytes
    return h('tr', { key }, h('th', { scope: 'row' }, name, share && bar(part)),
      h('td', { title: number(a.keys) }, about + (a.estimate ? short(a.keys) : number(a.keys))), h('td', {}, about + bytes(a.bytes)), h('td', { class: 'wide' }, percent(part)))
  }
  const part = p => {
    if (p.direct) return row('direct', h('i', {}, 'no further part'), p)
    const prefix = { key: p.prefix, key_base64: p.prefix_base64 }
    return row(address(prefix), h('a', { class: 'name', href: address(prefix), onclick: () => focusOn('#measured') }, nameOf(prefix)), p)
  }
  return h('table', { key: 'parts', 'aria-label': 'Parts' },
    h('thead', {}, h('tr', {}, h('th', { scope: 'col' }, 'Prefix'), h('th', { scope: 'col' }, 'Keys'), h('th', { scope: 'col' }, 'Size'), h('th', { scope: 'col', class: 'wide' }, 'Share'))),
    h('tbody', {}, u.parts.map(part), u.other.keys > 0 && row('other', h('i', {}, 'other parts'), u.other), row('total', 'Total', u.total, false)))
}

/** @param {Api['Usage']} u */
const largestTable = u => h('table', { key: 'largest', 'aria-label': 'Largest keys' },
  h('thead', {}, h('tr', {}, h('th', { scope: 'col' }, 'Largest keys'), h('th', { scope: 'col' }, 'Size'))),
  h('tbody', {}, u.largest.map(k => h('tr', { key: parameter('key', k) },
    h('th', { scope: 'row' }, h('a', { class: 'name', href: `#/keys?${parameter('key', k)}` }, nameOf(k))), h('td', {}, bytes(k.bytes))))))

/** @param {Api['Usage']} u */
const notes = u => ['Keys and values of one copy, before compression.',
  (u.total.estimate || u.other.estimate) && '~ marks an estimate.',
  u.keys_read < u.total.keys && `The nodes have read ${percent(u.keys_read / u.total.keys)} of the keys, so a large key may be missing.`,
  u.limited && 'Only keys that your token may read are counted.'].filter(Boolean).join(' ')

// usage shows the view. changed is called when an answer has come.
export function usage({ changed }) {
  if (space.due) measure(changed)
  const u = space.usage
  const submit = () => {
    if (space.typed === (space.prefix.key ?? '')) space.due = true
    else location.hash = address({ key: space.typed })
    changed()
  }
  return h('section', { class: 'card space', 'aria-busy': String(reading) },
    h('header', {}, h('label', { for: 'measured-prefix' }, 'Space of keys that begin with'),
      h('input', { id: 'measured-prefix', type: 'search', maxlength: 4096, value: space.typed, ...literal,
        oninput: e => { space.typed = e.target.value }, onkeydown: e => { if (e.key === 'Enter') submit() } }),
      button('Measure', submit, { class: 'main' })),
    h('h2', { key: 'title', id: 'measured', tabindex: -1 }, space.prefix.key === '' ? 'All keys' : h('span', { class: 'name' }, nameOf(space.prefix))),
    space.prefix.key !== '' && h('p', { key: 'above', class: 'actions' }, 'Up to:',
      above().map(key => h('a', { key, class: key && 'name', href: address({ key }), onclick: () => focusOn('#measured') }, key ? nameOf({ key }) : 'all keys'))),
    u && h('p', { key: 'age', class: 'muted age' }, `Measured ${span(Date.now() - space.at)} ago, at ${clock(space.at)}.`),
    reading && h('p', { key: 'reading', class: 'waiting', role: 'status' }, 'Measuring…'),
    space.error && h('p', { key: 'error', class: 'error', role: 'alert' }, space.error),
    u?.missing.map(gap => h('p', { key: `gap ${gap.node}`, class: 'error', role: 'alert' }, `The figures lack ${count(gap.partitions, 'partition')}: ${silenceOf(gap.node, gap.error)}`)),
    u && (u.total.keys ? [partsTable(u), largestTable(u)] : h('p', { key: 'none', class: 'muted' }, 'There are none.')),
    u && h('p', { key: 'notes', class: 'foot muted' }, notes(u)))
}
