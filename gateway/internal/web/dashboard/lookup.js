// Where does a key live? The answer while somebody types, or for the partition under the pointer.

import { heavyText } from './balance.js'
import { h } from './dom.js'
import { copiesOf, state } from './feed.js'
import { dot } from './parts.js'
import { locate } from './place.js'
import { number } from './text.js'

const examples = [['Neighbouring keys live far apart:', 'users/42', 'users/43'], ['Braces keep keys together:', '{users/42}cart', '{users/42}orders']]

// answer says where the key, or else the partition, is. tryKey is called with an example.
export function answer(key, partition, tryKey) {
  const { table } = state
  if (!table) return null
  const found = key ? locate(key, table.size) : null, at = found?.partition ?? partition
  if (at < 0) {
    return examples.map(([text, ...keys]) => h('p', { key: text, class: 'muted' }, text,
      keys.map(k => [' ', h('button', { key: k, type: 'button', class: 'example', onclick: () => tryKey(k) }, k)])))
  }
  const primary = table.nodes[table.primary[at]], others = copiesOf(table, at).filter(n => n !== table.primary[at])
  const heavy = state.cluster?.balance?.heavy.find(p => p.partition === at)
  return [found && h('p', { key: 'hash', class: 'hash' }, 'xxhash64(', h('mark', {}, found.tag || 'key'), `) = ${found.hash.toString(16).padStart(16, '0')}, modulo ${number(table.size)} is ${at}`),
    h('p', { key: 'place', class: 'place' }, h('b', {}, `Partition ${at}`), primary ? h('span', {}, dot(primary), h('b', {}, primary), ' primary') : h('span', {}, 'no primary'),
      others.map(n => h('span', { key: n }, dot(table.nodes[n]), table.nodes[n], !table.copies[at].includes(n) && ' sidelined')),
      heavy && h('span', { class: 'muted' }, heavyText(heavy)))]
}

// spoken is the same in one sentence, for screen readers.
export function spoken(partition) {
  const { table } = state
  if (!table || partition < 0) return 'none selected'
  return `partition ${partition}, primary ${table.nodes[table.primary[partition]] ?? 'none'}, copies on ${copiesOf(table, partition).map(n => table.nodes[n]).join(', ')}`
}
