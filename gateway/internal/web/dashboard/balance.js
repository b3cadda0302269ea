// Load and bytes against their shares, as the leader measures them, and the heavy partitions that make the counts of nodes unequal.

import { h } from './dom.js'
import { state } from './feed.js'
import { button, dot } from './parts.js'
import { bytes, count, list, short } from './text.js'

export const UNEVEN = 1.25 // times its share: a node with more needs a look
const MOST = 5             // rows of each kind

export const times = ratio => `${ratio.toFixed(2)}×`

// loadRatio is the load of a node against its share. It is 0 in a nearly idle cluster, where it would be noise.
/** @param {Api['Node']} node */
export const loadRatio = ({ amounts }) => (state.cluster?.balance?.busiest && amounts?.load_share ? amounts.load / amounts.load_share : 0)

/** @param {Api['Spread']} balance */
export function heavyCount({ hot_partitions: hot, large_partitions: large, heavy = [] }) {
  const label = heavy.some(p => p.cooled) && !heavy.some(p => p.hot && !p.cooled) ? 'cooled' : 'hot'
  if (large) return (hot ? `${hot} ${label} and ` : '') + count(large, 'large partition')
  return hot ? count(hot, `${label} partition`) : ''
}

/** @param {Api['HeavyPartition']} p */
export const heavyText = p => [p.hot && `${p.cooled ? 'cooled' : 'hot'}: load ${short(p.load)}/s`,
  p.large && `large: ${bytes(p.bytes)}`].filter(Boolean).join(', ')

// heavyPartitions lists the hottest and the largest ones. show points at a partition on the ring.
export function heavyPartitions(show) {
  const balance = state.cluster?.balance
  if (!balance?.heavy.length) return null
  const shown = new Set([...balance.heavy.filter(p => p.hot).slice(0, MOST), ...balance.heavy.filter(p => p.large).sort((a, b) => b.bytes - a.bytes).slice(0, MOST)])
  return h('section', { key: 'heavy', class: 'card busy heavy' }, h('header', {}, h('h2', {}, 'Heavy partitions'), h('span', { class: 'muted' }, heavyCount(balance))),
    h('ul', {}, [...shown].map(p => h('li', { key: p.partition }, dot(p.primary), button(`Partition ${p.partition}`, () => show(p.partition), { class: 'name' }),
      h('span', { class: 'muted' }, `${heavyText(p)}, on ${p.large && p.nodes ? list(p.nodes) : p.primary}`)))),
    h('p', { class: 'foot muted' }, 'A node with hot partitions is the primary of fewer others. A node with large ones has fewer other copies.'))
}
