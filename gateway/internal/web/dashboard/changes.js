// What changes now, the operations with pause, resume and undo, and the events.

import { asOf, changes, isOpen, labelOf, left, running } from './account.js'
import { h } from './dom.js'
import { knownClients, state } from './feed.js'
import { hasImpact, impact } from './impact.js'
import { silentGateways, starts } from './members.js'
import { bar, button, dot } from './parts.js'
import { bytes, count, latency, list, moment, number, percent, short, span } from './text.js'

const MOST = 3 // changes in the card; Activity has all

const words = { // while it runs for one node, for several, and when it is done
  join: ['joins', 'join', 'joined'], drain: ['drains', 'drain', 'drained'], undrain: ['gets its share back', '', 'got its share back'],
  remove: ['is being removed', 'are being removed', 'left the cluster'], replace: ['is being replaced', '', 'was replaced'],
  set_weight: ['gets a new weight', '', 'got a new weight'], set_zone: ['moves to another zone', '', 'moved to another zone'],
  set_replication: ['Number of copies changes', '', 'Number of copies changed'],
  set_groups: ['Groups change', '', 'Groups changed'],
}
const nouns = { // for a change that has not reached its aim
  join: 'Join of', drain: 'Drain of', undrain: 'Return of', remove: 'Removal of', replace: 'Replacement of',
  set_weight: 'New weight of', set_zone: 'New zone of', set_replication: 'New number of copies', set_groups: 'New groups',
}
const ends = { done: '', canceled: 'undone ', failed: 'failed ' }
const remaining = millis => (millis ? `about ${span(Math.max(millis, 1000))} left` : '')
const rate = perSecond => perSecond > 0 && `${bytes(perSecond)}/s`
const joined = (...parts) => parts.filter(Boolean).join(' · ')

// present shows what changes now, what limits it, and what clients see. change is called with a change and what to do; pauseAll
// with whether to pause.
export function present({ change, pauseAll }) {
  const open = running(state), r = state.rebalance, paused = r?.settings.paused, last = changes(state)[0]
  const pause = r && (paused || open.length > 1 || !open.length && Boolean(r.moves_left)) && button(paused ? 'Resume all moves' : 'Pause all moves', () => pauseAll(!paused))
  const finishing = r?.transfers.some(t => t.reason !== 'repair') ? ' Moves in progress still finish.' : ''
  const limit = !r ? '' : paused ? `All moves except re-replication are paused.${finishing}` : r.limited_by ? `Limited by ${r.limited_by}`
    : r.transfers.length > 0 && !r.waits_for && r.guard_share < 1 ? `Moves use ${percent(r.guard_share)} of their rate, to keep client latency low.` : ''
  const unordered = r?.moves_left ? h('li', { key: 'moves' }, h('p', {}, h('span', {}, h('b', {}, count(r.moves_left, 'copy', 'copies')), ' to move'),
    h('span', { class: 'eta' }, r.waits_for ? `waits for ${list(r.waits_for)}` : remaining(r.eta_ms)), pause), h('p', { class: 'progress' }, joined(`${bytes(r.bytes_left)} left`, rate(r.bytes_per_second))))
    : h('li', { key: 'rest' }, h('p', {}, h('span', {}, h('b', {}, r ? 'No copies move' : 'Moves are not known')), pause),
      last && h('p', { class: 'progress' }, h('span', {}, asOf(state) ? `Last change ${asOf(state)}: ` : 'Last change: ', subject(last), `, ${ending(last)}`)),
      last && hasImpact(last) && impact(last))
  const compared = open.length > 0 && hasImpact(open[0]) // its figures then stand beside the present ones
  return [h('ul', {}, open.length ? open.slice(0, MOST).map(c => operation(c, change)) : unordered),
    open.length > MOST && h('a', { href: '#/activity' }, `${open.length - MOST} more`),
    h('p', { class: 'limit' }, h('span', {}, limit), open.length > 0 && pause),
    compared ? impact(open[0], clients('/s')) : h('p', { class: 'clients' }, h('b', {}, 'Clients: '), clients(' requests/s'))]
}

// clients has the figures of the last seconds.
function clients(unit) {
  const now = knownClients()
  if (!now) return 'not known yet'
  const { requests_per_second: requests, p99_us: p99, errors_per_second: errors } = now
  const silent = silentGateways(), without = silent.length > 0 && ` (not known for ${list(silent)})`
  if (!requests && !errors) return ['no requests', without]
  return [`${short(requests)}${unit}, `,
    p99 > 0 && `p99 ${latency(p99)}, `,
    errors > 0 ? h('em', { class: 'down' }, `${short(Math.ceil(errors))} errors/s`) : 'no errors', without]
}

// operations lists the newest ones.
export function operations({ change }) {
  const listed = changes(state).slice(0, 50)
  return h('section', { key: 'operations', class: 'card operations' }, h('header', {}, h('h2', {}, 'Operations'), h('span', { class: 'muted' }, asOf(state))),
    !listed.length && h('p', { class: 'muted' }, state.operations ? 'None yet. Add a node to start one.' : 'Not known.'), h('ul', {}, listed.map(c => operation(c, change, impact(c)))))
}

/** @param {import('./account.js').Change} c */
function subject(c) {
  if (!isOpen(c) && c.state !== 'done') return [`${nouns[c.kind] ?? c.kind} `, h('b', {}, list(c.nodes)), c.by && [' by ', h('b', {}, c.by)]]
  const verb = words[c.kind]?.[!isOpen(c) ? 2 : c.nodes.length > 1 ? 1 : 0] || c.kind
  return [c.nodes.length === 1 && dot(c.nodes[0], isOpen(c)), h('b', {}, list(c.nodes)), ` ${verb}`, c.by && [' by ', h('b', {}, c.by)]]
}

/** @param {import('./account.js').Change} c */
const ending = ({ state: is, moved, ended, started }) => joined(`${ends[is ?? ''] ?? ''}${moment(ended ?? started)}`,
  moved && (moved.copies ? `${count(moved.copies, 'copy', 'copies')} (${bytes(moved.bytes)}) in ${span(moved.duration_ms ?? 0)}` : 'nothing has moved'))

/** @param {import('./account.js').Change} c @param {any} [figures] its effect on clients */
function operation(c, change, figures) {
  if (!isOpen(c)) return h('li', { key: c.id }, h('p', {}, h('span', {}, subject(c)), h('span', { class: 'muted' }, ending(c))),
    c.state === 'failed' && c.message && h('p', { class: 'muted' }, c.message), figures)
  const paused = c.state === 'paused', name = ` ${c.kind} of ${list(c.nodes) || 'the cluster'}`, { percent: done = 0, eta_ms: eta, bytes_per_second: speed } = c.progress ?? {}
  return h('li', { key: c.id, class: c.state },
    h('p', {}, h('span', {}, subject(c)), h('span', { class: 'eta' }, asOf(state) || (labelOf(c) === 'running' ? remaining(eta) : labelOf(c))),
      button(paused ? 'Resume' : 'Pause', () => change(c, paused ? 'resume' : 'pause'), { 'aria-label': (paused ? 'Resume' : 'Pause') + name }),
      button('Undo', () => change(c, 'cancel'), { 'aria-label': 'Undo' + name })),
    h('p', { class: 'progress' }, bar(done / 100),
      h('span', {}, !c.copies_total ? 'planning' : joined(`${done}% of the data`,
        `${number(c.copies_total - left(c))} of ${number(c.copies_total)} copies`, !asOf(state) && rate(speed)))),
    c.message && !state.rebalance?.settings.paused && h('p', { class: 'obstacle' }, c.message), figures)
}

// events lists the newest first: a few without single steps, or all that the page keeps.
export function events(few) {
  const all = [...state.events].reverse(), oldest = Date.parse((state.events.find(e => e.type === 'formed') ?? state.events[0])?.time)
  for (const start of starts().filter(s => s.at > oldest)) { // the cluster stores no event for them
    const event = { id: -start.at, type: 'started', time: new Date(start.at).toISOString(), text: `${start.role} ${start.id} started` }
    all.splice(all.findIndex(e => Date.parse(e.time) <= start.at), 0, event)
  }
  const listed = few ? all.filter(e => e.type !== 'steps').slice(0, few) : all
  return h('section', { class: 'card events' },
    h('header', {}, h('h2', {}, 'Events'), few && h('a', { href: '#/activity' }, 'All activity')),
    listed.length ? h('ol', {}, listed.map(e => h('li', { key: e.id, class: e.type }, h('time', { datetime: e.time }, moment(e.time)),
      h('span', {}, e.type === 'steps' ? `${count(e.steps, 'partition change')} since ${moment(e.from)}` : e.text)))) : h('p', { class: 'muted' }, state.operations ? 'None yet.' : 'Not known.'))
}
