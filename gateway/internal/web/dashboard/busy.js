// The busiest clients, prefixes, keys and partitions. The nodes are asked only while this is on the screen.

import { h } from './dom.js'
import { call } from './feed.js'
import { button, dot } from './parts.js'
import { bytes, list as and, nameOf, short, visible } from './text.js'

const EVERY = 5000 // ms
const MOST = 5

const NONE = { clients: [], prefixes: [], keys: [], partitions: [], silent_nodes: [] }

/** @type {Api['Busy'] & {problem: string, heard: number, asking: boolean, asked: number}} */
const known = { ...NONE, problem: '', heard: 0, asking: false, asked: -Infinity }

async function ask(changed) {
  known.asking = true
  known.asked = performance.now()
  try {
    Object.assign(known, NONE, await call('GET', 'v1/cluster/busy'), { problem: '' })
  } catch (e) { Object.assign(known, NONE, { problem: e.message }) }
  known.heard = performance.now()
  known.asking = false
  changed()
}

/** @param {{reads_per_second: number, writes_per_second: number, bytes_per_second: number, node?: string}} b */
const rate = b => h('span', { class: 'muted' }, [b.reads_per_second > 0 && `${short(b.reads_per_second)} reads/s`,
  b.writes_per_second > 0 && `${short(b.writes_per_second)} writes/s`, b.bytes_per_second > 0 && `${bytes(b.bytes_per_second)}/s`].filter(Boolean).join(', '),
b.node && ` on ${b.node}`)

const named = (text, b) => h('li', { key: text }, h('span', { class: 'name', title: text }, text), rate(b))
const list = (title, rows) => rows.length > 0 && [h('h3', { key: title }, title), h('ul', { key: `${title} rows` }, rows)]

// busy lists who and what causes the load. point shows a key on the ring.
export function busy({ changed, point }) {
  if (performance.now() - known.heard > 2 * EVERY) Object.assign(known, NONE, { heard: 0 }) // these rates are no longer the present ones
  if (!known.asking && performance.now() - known.asked > EVERY) ask(changed)
  /** @param {Api['BusyKey']} k */
  const name = k => (k.key ? button(nameOf(k), () => point(k.key), { class: 'name', title: nameOf(k) }) : h('span', {}, nameOf(k)))
  const hot = [
    ...known.keys.slice(0, MOST).map(k => h('li', { key: `k ${k.key ?? ''} ${k.key_base64 ?? ''}` }, dot(k.node), name(k), rate(k))),
    ...known.partitions.slice(0, MOST).map(p => h('li', { key: `p ${p.partition} ${p.node}` }, dot(p.node), h('span', {}, `Partition ${p.partition}`), rate(p))),
  ]
  const silent = (known.silent_nodes ?? []).map(n => n.node)
  const remark = known.problem || (silent.length ? `Not known for ${and(silent)}, from which no answer came.` : !known.heard ? 'Asking the nodes.'
    : !hot.length && 'No key or partition stands out.')
  return h('section', { class: 'card busy' }, h('header', {}, h('h2', {}, 'Who causes the load')),
    list('Clients', known.clients.slice(0, MOST).map(c => named(visible(c.client), c))),
    list('Prefixes', known.prefixes.slice(0, MOST).map(p => named(nameOf({ key: p.prefix, key_base64: p.prefix_base64 }), p))),
    list('Keys and partitions', hot), remark && h('p', { class: 'muted' }, remark))
}
