// What clients saw before, during and after a change. The coordinators measure and keep these figures.

import { isOpen } from './account.js'
import { h } from './dom.js'
import { latency, number, short } from './text.js'

/** @param {Api['ClientPeriod']} [p] */
const hasRequests = p => Boolean(p && (p.requests_per_second || p.failed))

/** @param {Api['ClientPeriod']} p */
const figures = p => [`${p.requests_per_second > 0 && p.requests_per_second < 1 ? '<1' : short(p.requests_per_second)}/s`, p.p99_us && `, p99 ${latency(p.p99_us)}`, ', ',
  h('span', { class: p.failed > 0 && 'failed-requests', title: p.partial && 'Some requests of this time were not measured' }, `${number(p.failed)}${p.partial ? ' or more' : ''} failed`)]
  .filter(Boolean)

// hasImpact reports whether clients are known to have sent requests around a change.
/** @param {import('./account.js').Change} change */
export const hasImpact = ({ clients }) => [clients?.before, clients?.during, clients?.after].some(hasRequests)

// impact shows the periods of a change that have begun, and the present figures if there are any.
/** @param {import('./account.js').Change} change @param {any} [now] */
export function impact(change, now) {
  const { before, during, after } = change.clients ?? {}
  if (!hasImpact(change)) return h('p', { key: 'no impact', class: 'muted' }, `Clients: ${during && !during.partial ? 'no requests' : 'not known'}`)
  const column = (name, text) => h('div', {}, h('dt', {}, name), h('dd', {}, text)), period = (name, p) => column(name, p ? figures(p) : 'not known')
  return h('dl', { key: 'impact', class: 'impact' }, period('Clients before', before), period('during', during),
    !isOpen(change) && period('after', after), now && column('now', now))
}
