// The busiest keys and partitions. The nodes are asked only while this is on the screen.

import { h } from './dom.js'
import { call } from './feed.js'
import { button, dot } from './parts.js'
import { nameOf, short } from './text.js'

const EVERY = 5000 // ms
const MOST = 5

/** @type {Pick<Api['Busy'], 'keys' | 'partitions'> & {problem: string, heard: boolean, asking: boolean, asked: number}} */
const known = { keys: [], partitions: [], problem: '', heard: false, asking: false, asked: -Infinity }

async function ask(changed) {
  known.asking = true
  known.asked = performance.now()
  try {
    /** @type {Api['Busy']} */
    const { keys, partitions } = await call('GET', 'v1/cluster/busy')
    Object.assign(known, { keys, partitions, problem: '' })
  } catch (e) { Object.assign(known, { keys: [], partitions: [], problem: e.message }) }
  known.heard = true
  known.asking = false
  changed()
}

// busy lists what stands out. point shows a key on the ring.
export function busy({ changed, point }) {
  if (!known.asking && performance.now() - known.asked > EVERY) ask(changed)
  /** @param {Api['BusyPartition']} b */
  const rate = b => h('span', { class: 'muted' }, [b.reads_per_second > 0 && `${short(b.reads_per_second)} reads/s`, b.writes_per_second > 0 && `${short(b.writes_per_second)} writes/s`].filter(Boolean).join(', '), ` on ${b.node}`)
  /** @param {Api['BusyKey']} k */
  const name = k => (k.key ? button(nameOf(k), () => point(k.key), { class: 'name', title: nameOf(k) }) : h('span', {}, nameOf(k)))
  const rows = [
    ...known.keys.slice(0, MOST).map(k => h('li', { key: `k ${k.key ?? ''} ${k.key_base64 ?? ''}` }, dot(k.node), name(k), rate(k))),
    ...known.partitions.slice(0, MOST).map(p => h('li', { key: `p ${p.partition} ${p.node}` }, dot(p.node), h('span', {}, `Partition ${p.partition}`), rate(p))),
  ]
  return h('section', { class: 'card busy' }, h('header', {}, h('h2', {}, 'Busiest keys and partitions')),
    rows.length ? h('ul', {}, rows) : h('p', { class: 'muted' }, known.problem || (known.heard ? 'No key or partition stands out.' : 'Asking the nodes.')))
}
