// What the page can do in kring dev: add, kill, start and slow down nodes, run sample traffic, and make some of its keys hot.

import { balancePaused } from './account.js'
import { times, UNEVEN } from './balance.js'
import { h } from './dom.js'
import { call, state } from './feed.js'
import { program, quote } from './join.js'
import { bar, button } from './parts.js'
import { count, number, span } from './text.js'

const EVERY = 500  // ms
const SAMPLED = 20 // s after a change of the traffic, by which the leader has a whole sample of it

// known is the answer of GET /v1/dev; null: there is none, or the cluster is no kring dev.
/** @type {{known: any, added: string, busy: boolean}} */ // openapi.json does not describe the routes of kring dev
export const dev = { known: null, added: '', busy: false }

let changed = () => {}
/** @type {string[]?} */
let nodesBefore = null // of an order to add a node whose outcome is unknown

async function ask() {
  const before = JSON.stringify(dev.known)
  dev.known = state.cluster?.dev && !state.locked ? await call('GET', 'v1/dev').catch(() => null) : null
  const added = Object.keys(dev.known?.running ?? {}).find(name => nodesBefore && !nodesBefore.includes(name))
  if (added) {
    dev.added = added
    nodesBefore = null
  }
  if (added || JSON.stringify(dev.known) !== before) changed()
}

// followDev keeps dev current while the page is visible.
export async function followDev(listener) {
  changed = listener
  if (!document.hidden) await ask()
  setTimeout(() => followDev(listener), state.cluster ? EVERY : 50)
}

// order sends one order at a time, so that a double click adds one node.
async function order(method, path) {
  if (dev.busy) return undefined
  dev.busy = true
  changed()
  try {
    const answer = await call(method, `v1/dev/${path}`)
    await ask()
    return answer
  } finally {
    dev.busy = false
    changed()
  }
}

// addNode first asks what became of an order without an answer, because a second one would add a second node.
export async function addNode() {
  if (nodesBefore) {
    await ask()
    if (!nodesBefore) return
    if (!dev.known) throw Object.assign(new Error('kring dev does not answer.'), { outcome: 'unknown' })
  }
  const before = dev.known && Object.keys(dev.known.running)
  try {
    dev.added = (await order('POST', 'nodes'))?.node ?? dev.added
  } catch (e) {
    if (e.outcome === 'unknown') nodesBefore = before
    throw e
  }
  changed()
}

// added teaches the command that does the same as the button.
export const added = () => dev.known && dev.added in dev.known.running && h('p', { class: 'foot muted' }, `${dev.added} was added. In a terminal: `,
  h('code', { id: 'command' }, `${program()} dev add --data ${quote(dev.known.data)}`))

// killOrStart is the button of one node. attempt shows why an order has failed.
export function killOrStart(node, attempt) {
  if (!Object.hasOwn(dev.known?.running ?? {}, node)) return null // it was started by hand
  const [verb, text] = dev.known.running[node] ? ['kill', 'Kill'] : ['start', 'Start']
  return button(text, () => attempt(order('POST', `members/${encodeURIComponent(node)}/${verb}`)), { class: 'small', disabled: dev.busy, 'aria-label': `${text} ${node}`,
    title: verb === 'kill' && (dev.known.processes ? 'Sends SIGKILL to its process' : 'The node falls silent. For a SIGKILL, run kring dev --processes') })
}

// slowOrHeal is the button that makes a running node slow, or ends that.
export function slowOrHeal(node, attempt) {
  if (!dev.known?.running[node]) return null
  const [verb, text] = dev.known.slow?.[node] ? ['heal', 'Heal'] : ['slow', 'Slow']
  return button(text, () => attempt(order('POST', `members/${encodeURIComponent(node)}/${verb}`)), { class: 'small', disabled: dev.busy, 'aria-label': `${text} ${node}`,
    title: verb === 'slow' && `${dev.known.processes ? 'Its process runs 20 ms of each 100 ms' : 'Each sync of its disk takes 100 ms'}. Start the traffic, and watch the latency` })
}

// handy has the buttons of the demonstration for a phone, where the table of nodes is far below the ring. They act on the selected
// node, or else on one that is stopped, or on the last one.
export function handy(selected, attempt) {
  if (!dev.known) return null
  const { running, traffic: { phase, hot_keys: hot } } = dev.known, names = (state.table?.nodes ?? []).filter(name => Object.hasOwn(running, name))
  const node = names.includes(selected) ? selected : names.find(name => !running[name]) ?? names.at(-1), on = phase === 'loading' || phase === 'running'
  const press = (text, act, disabled = false) => button(text, () => attempt(act()), { disabled: dev.busy || disabled })
  return [press('Add a node', addNode),
    node && press(`${running[node] ? 'Kill' : 'Start'} ${node}`, () => order('POST', `members/${encodeURIComponent(node)}/${running[node] ? 'kill' : 'start'}`)),
    on ? press(hot ? 'Cool the keys' : 'Make keys hot', () => order(hot ? 'DELETE' : 'PUT', 'traffic/hot'), phase !== 'running')
      : press('Start traffic', () => order('PUT', 'traffic'), phase === 'checking')]
}

// outlook says what the viewer can expect while keys are hot.
function outlook(seconds) {
  const { balance } = state.cluster ?? {}, ratio = balance?.busiest?.ratio
  if (state.members?.nodes.length === 1) return 'Add a node, so that Kring can spread them.'
  if (ratio && ratio <= UNEVEN && balance?.hot_partitions && seconds > SAMPLED) return `Kring has spread them: the busiest node has ${times(ratio)} its share.`
  if (balancePaused(state.rebalance)) return 'Kring spreads them after you resume the moves.'
  return 'Kring spreads them after about a minute, or after several if it has just done so.'
}

// heat makes some keys hot, and ends that.
function heat({ phase, hot_keys: keys, hot_node: node, hot_seconds: seconds = 0 }, attempt) {
  return h('div', { id: 'heat', class: 'traffic' },
    h('div', {}, h('p', { class: 'muted' }, keys ? `${count(keys, 'key')} from ${node} have had half of the requests for ${span(seconds * 1000)}. ${outlook(seconds)}`
      : 'Send half of the requests to a few keys of one node, and watch the ring even out.')),
    button(keys ? 'Cool the keys' : 'Make keys hot', () => attempt(order(keys ? 'DELETE' : 'PUT', 'traffic/hot')), { disabled: dev.busy || phase !== 'running' }))
}

// traffic shows the counts of the sample traffic, and starts and stops it.
export function traffic(attempt) {
  if (!dev.known) return null
  const t = dev.known.traffic, on = t.phase === 'loading' || t.phase === 'running', size = `${Math.round(t.keys * t.value_bytes / 1e6)} MB`
  const unread = t.acknowledged - t.checked
  const doing = { off: 'Loads about 100 MB, then reads and writes, and checks every write.', loading: `Loading ${size}`,
    running: `Up to ${number(t.rate)} requests/s on ${size}. Each write is read back.`, checking: 'Reading every key a last time',
    stopped: unread ? `Stopped. ${count(unread, 'more write')} could not be read back.` : 'Stopped.' }[t.phase]
  return [h('div', { class: 'traffic' },
    h('div', {}, h('p', { id: 'counts' }, t.phase === 'off' ? 'Sample traffic' : [h('b', { class: t.failed ? 'bad' : 'good' }, `${number(t.failed)} failed`), ', ',
      h('b', { class: t.lost ? 'bad' : 'good' }, `${number(t.lost)} of ${number(t.checked)}`), ' acknowledged writes lost']),
    h('p', { class: 'muted doing' }, doing, t.phase === 'loading' && bar(t.loaded / t.keys)),
    t.last_loss && h('p', { class: 'muted' }, `Last loss: ${t.last_loss}`), t.last_failure && h('p', { class: 'muted last', title: t.last_failure }, `Last failure: ${t.last_failure}`)),
    button(on ? 'Stop traffic' : 'Start traffic', () => attempt(order(on ? 'DELETE' : 'PUT', 'traffic')), { class: on ? '' : 'main', disabled: dev.busy || t.phase === 'checking' })),
  on && heat(t, attempt)]
}
