// One sentence that says what is happening, and what it shows about consistent hashing. Functions of the state alone.

import { inOrder } from './colours.js'
import { clock, count, list, number, percent, span } from './text.js'

const open = operation => operation.state === 'running' || operation.state === 'paused'
export const running = state => (state.operations ?? []).filter(open)
export const left = operation => Math.min(operation.copies_total, operation.progress?.copies_left ?? 0)
const arrivals = ['join', 'undrain'], departures = ['drain', 'remove', 'replace']

// changing has the names of the nodes that receive or give away their share now.
export const changing = state => new Set(running(state).filter(o => [...arrivals, ...departures].includes(o.kind)).map(o => o.node))

// story is {title, text, tone, progress}. tone is 'bad' where requests fail, 'warn' where something needs a look.
export function story(state, now, silent) {
  const { cluster, table } = state
  if (state.locked) return { tone: 'warn', title: 'This cluster needs a token', text: 'Enter yours to see the cluster.' }
  if (silent) return { tone: 'bad', title: 'This gateway does not answer', text: `This is the cluster as of ${clock(state.at)}, ${span(now - state.at)} ago. The page reconnects automatically.` }
  if (!table && cluster?.waiting_for) return { title: 'The cluster is forming', text: `It waits for ${cluster.waiting_for}.` }
  if (!table || !state.at) return { title: 'Connecting', text: 'Waiting for the partition map.' }
  if (!cluster || cluster.health === 'unknown') return { tone: 'warn', title: 'No coordinator answers. Every key still does',
    text: 'Reads and writes continue. This is the last partition map of this gateway; until a coordinator answers, no failed node is replaced.' }
  return failure(state, now) ?? movement(state) ?? rest(state)
}

function failure({ cluster, members, table, rebalance }, now) {
  const down = (members?.nodes ?? []).filter(n => n.state === 'down' && (n.copies || !n.report || now - Date.parse(n.report.state_since) < 6e5))
  const who = list(down.map(n => n.node)), are = down.length > 1 ? 'are' : 'is'
  const { offline = 0, leaderless = 0, blocked = 0 } = cluster.partitions
  if (offline) return { tone: 'bad', title: `${count(offline, 'partition')} cannot serve`,
    text: `${who ? `${who} ${are} down. ` : ''}All their up-to-date copies are on failed nodes: start one of them. The other ${number(table.size - offline)} partitions serve.` }
  if (leaderless) return { tone: 'warn', title: who ? `${who} ${are} down. Other replicas take over` : 'Replicas take over',
    text: `${count(leaderless, 'partition')} ${leaderless > 1 ? 'wait' : 'waits'} for a new primary. Gateways retry the requests until then.` }
  if (blocked) return { tone: 'bad', title: `${count(blocked, 'partition')} ${blocked > 1 ? 'take' : 'takes'} no writes`, text: `The other ${number(table.size - blocked)} partitions serve.` }
  if (!down.length) return null
  const since = Math.max(...down.map(n => Date.parse(n.report?.state_since ?? 0))), ago = now - since, out = cluster.settings.out_after_ms
  const next = down.length > 1 ? { if: 'If they return', else: 'their copies are' } : { if: 'If it returns', else: 'its copies are' }
  return { tone: 'warn', title: `${who} ${are} down. Every key still answers`,
    text: !out || ago < out ? `Other replicas took over ${span(ago)} ago. ${next.if}${out ? ` within ${span(out - ago)}` : ' soon'}, only recent writes are copied; otherwise ${next.else} re-replicated.`
      : rebalance?.moves_left ? `The other nodes re-replicate the missing copies: ${number(rebalance.moves_left)} to go.` : 'The other nodes have re-replicated the missing copies.' }
}

function movement(state) {
  const { rebalance, table } = state, all = table.size * table.replicas
  const work = kinds => running(state).filter(o => kinds.includes(o.kind) && o.copies_total)
  const joins = work(arrivals), leaves = work(departures), moves = [...joins, ...leaves]
  const total = moves.reduce((n, o) => n + o.copies_total, 0), moved = total - moves.reduce((n, o) => n + left(o), 0)
  const paused = rebalance?.settings.paused || (moves.length && moves.every(o => o.state === 'paused'))
  const progress = total ? { moved, total } : undefined
  const who = list((joins.length ? joins : leaves).map(o => o.node)), one = (joins.length || leaves.length) === 1
  if (paused && (total || rebalance?.moves_left)) return { tone: 'warn', progress, title: 'Transfers are paused',
    text: `${count(total ? total - moved : rebalance.moves_left, 'copy', 'copies')} still to move. Reads and writes continue.` }
  const stay = `The other ${percent(1 - total / all)} stay where they are.`
  if (joins.length) return { progress, title: `${who} ${one ? 'takes' : 'take'} a little from everyone`,
    text: `${number(total)} of ${number(all)} copies move, all to ${one ? 'the new node' : 'the new nodes'}. ${stay}` }
  if (leaves.length) return { progress, title: `${who} ${one ? 'hands its copies' : 'hand their copies'} to the others`,
    text: `${number(total)} of ${number(all)} copies move. ${stay} Each copy is complete on its new node before the old one is deleted.` }
  if (rebalance?.moves_left > 0) return { title: 'Evening out the load', text: `${count(rebalance.moves_left, 'copy', 'copies')} still to move.` }
  return null
}

function rest({ table, members }) {
  const holders = table.held.filter(n => n > 0).length, idle = (members?.nodes ?? []).filter(n => !n.copies && n.state !== 'down').map(n => n.node)
  const others = table.replicas - 1
  return { title: `${count(table.size, 'partition')} on ${count(holders, 'node')}`,
    text: `The hash of a key selects its partition. Each partition has a primary${others ? ` and ${count(others, 'more replica')}` : ', and no other replica'}. `
      + (idle.length ? `${list(idle)} ${idle.length > 1 ? 'hold' : 'holds'} no copies.` : 'Add a node, and see how little moves.') }
}

// compare sets the newest change of the members, or one more node, beside the same change with hash mod nodes. It counts primaries, of
// which each key has one in both: a node that joins or leaves moves as large a part of them as of the copies.
export function compare({ operations, table }, now) {
  if (!table) return null
  const last = (operations ?? []).find(o => [...arrivals, 'drain', 'remove'].includes(o.kind) && o.copies_total && o.state !== 'canceled'
    && (open(o) || now - Date.parse(o.ended) < 6e5))
  const holders = table.nodes.filter((_, i) => table.held[i] > 0), others = inOrder(holders.filter(name => name !== last?.node))
  const joins = !last || arrivals.includes(last.kind), fewer = others.length, more = fewer + 1
  if (!fewer) return null
  const [before, after] = joins ? [fewer, more] : [more, fewer]
  const verb = last && { join: ['joins', 'joined'], undrain: ['returns', 'returned'], drain: ['drains', 'drained'], remove: ['leaves', 'left'] }[last.kind]
  return { title: last ? `${last.node} ${open(last) ? `${verb[0]}: keys that move` : `${verb[1]}: keys that moved`}` : 'One more node: keys that move', node: last?.node ?? '',
    kring: last ? last.copies_total / (table.size * table.replicas) : 1 / more,
    modulo: { before, after, part: movedByModulo(before, after), nodes: [...others, last?.node ?? ''].map(name => table.nodes.indexOf(name)) } }
}

// movedByModulo is the part of all keys that get another node when hash mod nodes selects it and the number of nodes changes by one: only
// those stay whose hash, modulo the product of both numbers, is below the smaller one.
export const movedByModulo = (before, after) => 1 - 1 / Math.max(before, after)
