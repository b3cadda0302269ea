// Operations, with pause, resume and undo, and events.

import { h } from './dom.js'
import { state } from './feed.js'
import { bar, button, dot } from './parts.js'
import { left, running } from './story.js'
import { count, moment, number, percent, span } from './text.js'

const words = { // while it runs, and when it is done
  join: ['joins', 'joined'], drain: ['drains', 'was drained'], undrain: ['gets its share back', 'got its share back'],
  remove: ['is being removed', 'was removed'], replace: ['is being replaced', 'was replaced'],
  set_weight: ['gets a new weight', 'got a new weight'], set_zone: ['moves to another zone', 'moved to another zone'],
  set_replication: ['Number of copies changes', 'Number of copies changed'],
  set_groups: ['Groups change', 'Groups changed'],
}
const ends = { done: '', canceled: 'undone ', failed: 'failed ' }

// operations lists those that run, or all. change is called with an operation and what to do; pauseAll with whether to pause.
export function operations(all, { change, pauseAll }) {
  const listed = all ? (state.operations ?? []).slice(0, 50) : running(state), r = state.rebalance, paused = r?.settings.paused
  if (!listed.length && !all && !paused) return null
  return h('section', { key: 'operations', class: 'card operations' },
    h('header', {}, h('h2', {}, all ? 'Operations' : 'In progress'),
      (paused || Boolean(r?.moves_left)) && button(paused ? 'Resume all moves' : 'Pause all moves', () => pauseAll(!paused))),
    !listed.length && h('p', { class: 'muted' }, all ? 'None yet. Add a node to start one.' : 'All moves except re-replication are paused.'),
    h('ul', {}, listed.map(o => operation(o, change))),
    r && r.moves_left > 0 && r.guard_share < 1 && !paused && h('p', { class: 'muted' }, `Moves use ${percent(r.guard_share)} of their rate, to keep client latency low.`))
}

/** @param {Api['Operation']} o */
function operation(o, change) {
  const open = o.state === 'running' || o.state === 'paused', [now, then] = words[o.kind] ?? [o.kind, o.kind]
  const remaining = left(o), part = o.copies_total ? 1 - remaining / o.copies_total : 0
  const what = [o.node && dot(o.node), o.node && h('b', {}, o.node), ` ${open ? now : then}`, o.by && [' by ', h('b', {}, o.by)]]
  if (!open) return h('li', { key: o.id }, h('p', {}, h('span', {}, what), h('span', { class: 'muted' }, `${ends[o.state ?? ''] ?? ''}${moment(o.ended ?? o.started)}`)),
    o.state === 'failed' && o.message && h('p', { class: 'muted' }, o.message))
  const paused = o.state === 'paused', name = ` ${o.kind} of ${o.node ?? 'the cluster'}`
  return h('li', { key: o.id, class: o.state },
    h('p', {}, h('span', {}, what), h('span', { class: 'muted' }, paused ? 'paused' : o.progress?.eta_ms ? `about ${span(o.progress.eta_ms)} left` : ''),
      button(paused ? 'Resume' : 'Pause', () => change(o, paused ? 'resume' : 'pause'), { 'aria-label': (paused ? 'Resume' : 'Pause') + name }),
      button('Undo', () => change(o, 'cancel'), { 'aria-label': 'Undo' + name })),
    h('p', { class: 'progress' }, bar(part), h('span', {}, o.copies_total ? `${number(o.copies_total - remaining)} of ${number(o.copies_total)} copies` : 'planning')),
    o.message && h('p', { class: 'muted' }, o.message))
}

// events lists the newest first: a few without single steps, or all that the page keeps.
export function events(few) {
  const all = [...state.events].reverse(), listed = few ? all.filter(e => e.type !== 'steps').slice(0, few) : all
  return h('section', { class: 'card events' },
    h('header', {}, h('h2', {}, 'Events'), few && h('a', { href: '#/activity' }, 'All activity')),
    listed.length ? h('ol', {}, listed.map(e => h('li', { key: e.id, class: e.type }, h('time', { datetime: e.time }, moment(e.time)),
      h('span', {}, e.type === 'steps' ? `${count(e.steps, 'partition change')} since ${moment(e.from)}` : e.text)))) : h('p', { class: 'muted' }, 'None yet.'))
}
