// Coordinators and gateways: the leader, the load of the gateways, and the members that do not respond.

import { figure } from './capacity.js'
import { inOrder } from './colours.js'
import { h } from './dom.js'
import { now, state } from './feed.js'
import { count, span } from './text.js'

const MOST = 12 // shown; those that do not respond come first

export const silentGateways = () => (state.members?.gateways ?? []).filter(g => g.silent).map(g => g.id)

// starts lists the last start of each coordinator and gateway.
export const starts = () => Object.entries({ coordinator: state.members?.coordinators, gateway: state.members?.gateways })
  .flatMap(([role, all]) => (all ?? []).flatMap(m => (m.started ? [{ role, id: m.id, at: Date.parse(m.started) }] : [])))

export function members() {
  const coordinators = state.members?.coordinators ?? [], gateways = state.members?.gateways ?? [] // null without a coordinator
  const all = [
    ...coordinators.map(c => ({ id: c.id, key: `c ${c.id}`, role: c.leader ? 'leading coordinator' : 'coordinator', up: c.alive, started: c.started, cpu: undefined })),
    ...gateways.map(g => ({ id: g.id, key: `g ${g.id}`, role: 'gateway', up: !g.silent, started: g.started, address: g.address, cpu: g.utilization?.cpu_percent })),
  ]
  if (!state.members) return null
  const order = new Map(inOrder(all.map(m => m.id)).map((id, i) => [id, i]))
  all.sort((a, b) => Number(a.up) - Number(b.up) || a.key.charCodeAt(0) - b.key.charCodeAt(0) || (order.get(a.id) ?? 0) - (order.get(b.id) ?? 0))
  const open = m => m.address && m.address !== location.host ? h('a', { href: `${location.protocol}//${m.address}/` }, m.id) : m.id
  return h('section', { class: 'card members' },
    h('header', {}, h('h2', {}, 'Coordinators and gateways')),
    !coordinators.some(c => c.leader) && h('p', { class: 'muted' }, 'Not known: no leading coordinator answers.'),
    h('ul', {}, all.slice(0, MOST).map(m => h('li', { key: m.key }, h('b', {}, open(m)), h('span', {}, ` ${m.role}`),
      m.up ? m.started && h('span', {}, `, up ${span(now() - Date.parse(m.started))}`) : h('em', { class: 'down' }, 'not responding'),
      m.cpu !== undefined && h('span', {}, ', ', figure(m.cpu, 'CPU'))))),
    all.length > MOST && h('p', { class: 'foot muted' }, `and ${count(all.length - MOST, 'other')}`))
}
