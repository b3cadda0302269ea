// One sentence that says what is happening, and what it shows about consistent hashing. Functions of the state alone.

import { asOf, balancePaused, changes, isOpen, labelOf, left, running, superseded } from './account.js'
import { heavyCount, times, UNEVEN } from './balance.js'
import { inOrder } from './colours.js'
import { copiesOf, DATED } from './feed.js'
import { zoneOf } from './parts.js'
import { clock, count, list, number, percent, span } from './text.js'

/**
 * @typedef {import('./feed.js').State} State
 * @typedef {State & {cluster: Api['Cluster'], table: import('./feed.js').Table}} Known
 * @typedef {{title: string, text: string, tone?: string}} Story
 */

const arrivals = ['join', 'undrain'], departures = ['drain', 'remove', 'replace']
const nouns = { undrain: 'return', remove: 'removal', replace: 'replacement', set_weight: 'change of weight', set_zone: 'change of zone',
  set_replication: 'change of the number of copies', set_groups: 'change of groups' }
const UNDONE = 15e3 // ms for which the headline tells of an undone change that moves nothing back

// story says what happens. Its tone is 'bad' where requests fail, and 'warn' where something needs a look.
/** @param {State} state @returns {Story} */
export function story(state, now, silent) {
  const { cluster, table } = state
  if (state.locked) return { tone: 'warn', title: 'This cluster needs a token', text: 'Enter yours to see the cluster.' }
  if (silent) return { tone: 'bad', title: 'This gateway does not answer', text: `This is the cluster as of ${clock(state.at)}, ${span(now - state.at)} ago. The page reconnects automatically.` }
  if (!table && cluster?.waiting_for) return { title: 'The cluster is forming', text: `It waits for ${cluster.waiting_for}.` }
  if (!table || !state.at) return { title: 'Connecting', text: 'Waiting for the partition map.' }
  if (now - state.at > DATED) return { tone: 'warn', title: 'Connecting', text: `This is the cluster as of ${clock(state.at)}.` }
  if (!cluster || cluster.health === 'unknown') return { tone: 'warn', title: 'No coordinator answers',
    text: 'Reads and writes continue while the nodes stay up. This is the last partition map of this gateway; until a coordinator answers, no failed node is replaced.' }
  const known = { ...state, cluster, table }
  return stopped(known) ?? sidelined(known) ?? lacking(known, now) ?? fenced(known, now) ?? unanswered(known)
    ?? movement(known, now) ?? absent(known) ?? skewed(known) ?? rest(known)
}

// fenced tells of a cluster that refuses writes.
/** @param {Known} state */
function fenced({ cluster: { read_only: readOnly, standby, concerns = [] } }, now) {
  if (!standby) return readOnly ? { tone: 'warn', title: 'This cluster is read-only', text: 'It serves reads, and refuses writes.' } : null
  const follows = `It follows ${standby.target ?? 'a continuous backup'}, serves reads, and refuses writes.`
  return { tone: concerns.some(c => c.kind === 'standby_behind') ? 'bad' : undefined, title: 'This cluster is a standby', text: `${lag(standby, now)}. ${follows}` }
}

/** @param {Api['Standby']} standby */
export const lag = ({ moment, loaded }, now) => (moment ? `${span(Math.max(now - Date.parse(moment), 0))} behind` : `${percent(loaded ?? 0)} loaded`)

/** @param {State} state */
export const downOf = ({ members }) => (members?.nodes ?? []).filter(n => n.label === 'down')
/** @param {State} state */
const suspects = ({ members }) => (members?.nodes ?? []).filter(n => n.report?.suspect)
// areDown names a lost zone in place of its nodes.
/** @param {State} state */
export function areDown(state) {
  const zones = state.cluster?.lost_zones ?? [], others = downOf(state).filter(n => !zones.includes(zoneOf(n)))
  const names = [...zones.map((zone, i) => `${i ? 'zone' : 'Zone'} ${zone}`), ...others.map(n => n.node)]
  return `${list(names)} ${names.length > 1 ? 'are' : 'is'} down`
}
// stoppedOf lists the partitions that cannot serve.
/** @param {State} state */
export const stoppedOf = ({ cluster }) => (cluster?.problems ?? []).filter(p => p.kind !== 'under_replicated').map(p => p.partition)
const copies = n => count(n, 'copy', 'copies')

// stopped tells of partitions that do not serve. The page lists the reasons below, as `kring status` gives them.
/** @param {Known} state */
function stopped(state) {
  const { cluster: { partitions: { offline = 0, leaderless = 0, blocked = 0 }, settings }, table } = state
  const all = offline + leaderless + blocked, down = downOf(state), first = down.length ? `${areDown(state)}. ` : ''
  if (!all) return null
  // A partition without a primary gets another one only if enough of its copies are up.
  if (all === leaderless && living(state, [...down, ...suspects(state)]).fewest >= (settings.min_in_sync ?? 1)) return { tone: 'warn', title: down.length ? `${first}Other replicas take over` : 'Replicas take over',
    text: `${count(all, 'partition')} ${all > 1 ? 'wait' : 'waits'} for a new primary. Gateways retry the requests until then.` }
  const others = table.size - all
  return { tone: 'bad', title: others ? `${first}${number(all)} of ${number(table.size)} partitions cannot serve` : `${first}No partition serves`,
    text: `Writes to ${others ? 'their keys' : 'all keys'} fail, and reads may fail too.${others ? ` The other ${count(others, 'partition')} ${others > 1 ? 'serve' : 'serves'}.` : ''}` }
}

// living counts the in-sync copies on nodes that are not away: short partitions have fewer than they should, and the poorest has fewest.
function living(state, away = downOf(state)) {
  const { table } = state, down = new Set(away.map(n => table.nodes.indexOf(n.node)))
  let short = 0, fewest = table.replicas, most = 0
  for (const nodes of table.copies) {
    const live = down.size ? nodes.filter(n => !down.has(n)).length : nodes.length
    if (live >= table.replicas) continue
    short++
    fewest = Math.min(fewest, live)
    most = Math.max(most, live)
  }
  return { short, fewest, most }
}

// lacksCopies reports whether a partition has too few copies on nodes that are up. Sidelined copies count.
export function lacksCopies(state) {
  const { table } = state, down = new Set(downOf(state).map(n => table.nodes.indexOf(n.node)))
  return table.copies.some((_, p) => copiesOf(table, p).filter(n => !down.has(n)).length < table.replicas)
}

// sidelined tells of slow nodes, unless a failure matters more. The page lists the reasons below.
/** @param {Known} state */
function sidelined(state) {
  const aside = (state.members?.nodes ?? []).filter(n => n.sidelined && n.copies + (n.report?.joining_copies ?? 0) > 0).map(n => n.node), { short, fewest } = living(state)
  if (!aside.length || downOf(state).length) return null
  const [is, it] = aside.length > 1 ? ['are', 'them'] : ['is', 'it']
  return { tone: 'warn', title: `${list(aside)} ${is} sidelined. No request waits for ${it}`,
    text: short ? `${count(short, 'partition')} ${short > 1 ? 'confirm' : 'confirms'} writes with ${fewest} of ${copies(state.table.replicas)}. A sidelined node still receives every write, and serves again if another node fails.`
      : `Every partition has its ${copies(state.table.replicas)} in sync.` }
}

// lacking tells of partitions that serve with fewer copies than they should have, and what brings the copies back.
/** @param {Known} state */
function lacking(state, now) {
  const { cluster: { settings }, members, table, rebalance } = state, { short, fewest, most } = living(state), down = downOf(state)
  if (!short) return null
  const have = `${short === table.size ? 'Every partition has' : `${count(short, 'partition')} ${short > 1 ? 'have' : 'has'}`} ${fewest === most ? fewest : `${fewest} to ${most}`} of ${copies(table.replicas)}.`
  const risk = fewest <= (settings.min_in_sync ?? 1) ? ' One more failure can stop keys.' : ''
  const up = (members?.nodes ?? []).filter(n => n.state === 'up' && n.standing !== 'full').length, moves = !rebalance?.waits_for && rebalance?.moves_left
  const copying = !rebalance ? 'The moves of the missing copies are not known.'
    : rebalance.settings.paused ? 'The missing copies are re-replicated although moves are paused.' : 'Nodes are receiving the missing copies.'
  if (!down.length) return { tone: 'warn', title: 'Copies are missing. Every key still answers',
    text: `${have}${risk} ${up < table.replicas ? `${count(up, 'node')} cannot hold ${copies(table.replicas)}: add a node.` : copying}` }
  const [it, returns] = down.length > 1 ? ['they', 'return'] : ['it', 'returns']
  const ago = now - Math.max(...down.map(n => Date.parse(n.report?.state_since ?? ''))), out = settings.out_after_ms
  const next = up < table.replicas ? `${count(up, 'node')} cannot hold ${copies(table.replicas)}: start ${down.length > 1 ? 'one of them' : down[0].node}, or add a node.`
    : !out || ago < out ? `If ${it} ${returns}${out ? ` within ${span(out - ago)}` : ' soon'}, only recent writes are copied; otherwise other nodes get the missing copies.`
    : !rebalance ? copying : moves ? `The other nodes re-replicate the missing copies: ${number(moves)} to go.` : `No copy moves now: start ${down.length > 1 ? 'one of them' : down[0].node}, or see kring rebalance.`
  return { tone: 'warn', title: `${areDown(state)}. Every key still answers`, text: `${have}${risk} ${next}` }
}

// absent tells of nodes that are down while no partition needs them.
/** @param {Known} state */
function absent(state) {
  const down = downOf(state)
  return down.length ? { tone: 'warn', title: `${areDown(state)}. No copy is missing`,
    text: `Every partition has its ${copies(state.table.replicas)} on other nodes. Start ${down.length > 1 ? 'them' : 'it'} again, or remove ${down.length > 1 ? 'them' : 'it'}.` } : null
}

// held says how far a change that is paused or waits has come. A pause starts no moves, but stops none.
const held = (toMove, moving) => `${copies(toMove)} still to move. ${moving ? `${count(moving, 'move')} in progress still ${moving > 1 ? 'finish' : 'finishes'}. ` : ''}Reads and writes continue.`

/** @param {{kind: string}} change */
export const nounOf = ({ kind }) => nouns[kind] ?? kind
/** @param {{kind: string}} change @param {string[]} nodes */
const titleOf = (change, nodes) => `${nounOf(change)}${nodes.length ? ` of ${list(nodes)}` : ''}`

// unanswered tells that the moves or the operations are not known. Each later story would claim that nothing else happens.
/** @param {Known} state */
function unanswered(state) {
  if (state.rebalance && state.operations && !state.operationsAt) return null
  const [change] = running(state)
  return { tone: 'warn', title: `${downOf(state).length ? `${areDown(state)}. ` : ''}Moves are not known`,
    text: `The coordinators have not reported them in time.${change ? ` The ${titleOf(change, change.nodes)} is open${state.operationsAt ? ` ${asOf(state)}` : ''}.` : ''}` }
}

// undoneBy returns the operation that a change has reversed: itself if it was canceled, or one in the other direction.
/** @param {Known} state @param {import('./account.js').Change} change */
function undoneBy(state, change) {
  const earlier = superseded(state, change)
  return change.state === 'canceled' ? change : earlier && arrivals.includes(earlier.kind) !== arrivals.includes(change.kind) ? earlier : null
}

// undone tells of the change that has ended last, if it was undone and its copies have been moving back since.
/** @param {Known} state */
function undone(state, now) {
  const ended = c => Date.parse(c.ended ?? ''), moves = state.rebalance?.moves_left
  const [last] = changes(state).filter(c => c.ended).sort((a, b) => ended(b) - ended(a) || (b.id ?? 0) - (a.id ?? 0))
  const reversed = last && undoneBy(state, last)
  if (!reversed) return null
  const settled = ended(last) + UNDONE, since = state.hour.filter(p => p.at > settled)
  if (now > settled && !(moves && since.every(p => p.moving > 0))) return null
  return { title: `The ${titleOf(reversed, last.nodes)} was undone`,
    text: moves ? `${copies(moves)} still to move, to restore the balance.` : 'No copy needs to move back.' }
}

/** @param {Known} state */
function movement(state, now) {
  const { rebalance, table } = state, all = table.size * table.replicas
  const change = running(state).find(c => c.copies_total), down = downOf(state), moving = change?.progress?.copies_moving
  if (rebalance?.settings.paused && (change || rebalance.moves_left)) return { tone: 'warn', title: 'Moves are paused',
    text: change ? held(left(change), moving) : held(rebalance.moves_left, rebalance.transfers?.length) }
  if (change) {
    const { nodes, copies_total: total } = change, joins = arrivals.includes(change.kind), one = nodes.length === 1
    const label = { waits: 'waits', paused: 'is paused' }[labelOf(change) ?? '']
    if (label) return { tone: 'warn', title: `${down.length ? `${areDown(state)}. ` : ''}The ${nounOf(change)} ${label}`, text: held(left(change), moving) }
    const reversed = undoneBy(state, change)
    if (reversed) return { title: `The ${titleOf(reversed, nodes)} was undone`, text: `${copies(left(change))} still to move back.` }
    const move = `${number(total)} of ${number(all)} copies move`, stay = `The other ${percent(Math.max(0, 1 - total / all))} stay where they are.${down.length ? ` ${areDown(state)}.` : ''}`
    if (!joins && !departures.includes(change.kind)) return { title: `Copies move for the ${nounOf(change)}${one ? ` of ${nodes[0]}` : ''}`, text: `${move}. ${stay}` }
    if (!joins) return { title: `${list(nodes)} ${one ? 'hands its copies' : 'hand their copies'} to the others`,
      text: `${move}. ${stay} Each copy is complete on its new node before the old one is deleted.` }
    const received = (rebalance?.nodes ?? []).reduce((sum, n) => sum + (nodes.includes(n.node) ? n.copies_after : 0), 0)
    const where = !received ? '' : `, ${received >= total ? 'all' : `${number(received)} of them`} to the new ${one ? 'node' : 'nodes'}`
    return { title: `${list(nodes)} ${one ? 'takes' : 'take'} a little from everyone`, text: `${move}${where}. ${stay}` }
  }
  if (rebalance?.waits_for) return { tone: 'warn', title: `Moves wait for ${list(rebalance.waits_for)}`, text: held(rebalance.moves_left, 0) }
  return undone(state, now) ?? (rebalance?.moves_left
    ? { title: 'Evening out the load', text: `${copies(rebalance.moves_left)} still to move.${down.length ? ` ${areDown(state)}.` : ''}` } : null)
}

// skewed tells of a node with far more than its share, and of the heavy partitions that the planner has spread.
/** @param {Known} state */
function skewed({ cluster: { balance, concerns = [] }, rebalance }) {
  if (!balance) return null
  const { busiest, fullest } = balance, heavy = heavyCount(balance)
  const outlook = (kind, moves) => (concerns.some(c => c.kind === kind) ? 'One partition alone exceeds the share of a node, so no placement can even that out.'
    : balancePaused(rebalance) ? `While ${rebalance?.settings.paused ? 'moves are' : 'the balance is'} paused, Kring acts on no new skew.`
    : `If that lasts for about 45 s, Kring ${moves}. Soon after another change, it waits longer.`)
  if (busiest && busiest.ratio > UNEVEN) return { title: `${busiest.node} has ${times(busiest.ratio)} its share of the load`,
    text: outlook('hot_partition', 'hands primaries to other nodes where that helps') }
  if (fullest && fullest.ratio > UNEVEN) return { title: `${fullest.node} has ${times(fullest.ratio)} its share of the bytes`,
    text: outlook('large_partition', 'moves copies to other nodes where that helps') }
  if (!heavy) return null
  return { title: `Balanced, with ${heavy}`,
    text: [balance.hot_partitions && 'A node with hot partitions is the primary of fewer others.', balance.large_partitions && 'A node with large partitions has fewer other copies.',
      busiest && `The busiest node has ${times(busiest.ratio)} its share.`].filter(Boolean).join(' ') }
}

/** @param {Known} state */
function rest({ table, members }) {
  const holders = table.held.filter(n => n > 0).length, idle = (members?.nodes ?? []).filter(n => !n.copies && n.label !== 'down').map(n => n.node)
  const others = table.replicas - 1, groups = new Set((members?.nodes ?? []).flatMap(n => n.group ?? [])).size
  return { title: `${count(table.size, 'partition')} on ${count(holders, 'node')}${groups > 1 ? ` in ${groups} groups` : ''}`,
    text: `The hash of a key selects its partition. Each partition has a primary${others ? ` and ${count(others, 'more replica')}` : ', and no other replica'}${groups > 1 ? ', within one group if possible' : ''}. `
      + (idle.length ? `${list(idle)} ${idle.length > 1 ? 'hold' : 'holds'} no copies.` : 'Add a node, and see how little moves.') }
}

// compare sets the newest change of the members, or one more node, beside the same change with hash mod nodes. It counts primaries, of
// which each key has one in both: a node that joins or leaves moves as large a part of them as of the copies.
/** @param {State} state */
export function compare(state, now) {
  const { table } = state
  if (!table) return null
  const amount = c => (isOpen(c) ? c.copies_total : c.moved?.copies) // the total is only a plan
  const last = changes(state).find(c => [...arrivals, 'drain', 'remove'].includes(c.kind) && amount(c)
    && !superseded(state, c) // it moves only a part of a whole change
    && (isOpen(c) || c.state === 'done' && now - Date.parse(c.ended ?? '') < 6e5))
  const own = last?.nodes ?? [''], others = inOrder(table.nodes.filter((name, i) => table.held[i] > 0 && !own.includes(name)))
  const joins = !last || arrivals.includes(last.kind), fewer = others.length, more = fewer + own.length
  if (!fewer) return null
  const [before, after] = joins ? [fewer, more] : [more, fewer], one = own.length === 1, who = one ? own[0] : count(own.length, 'node')
  const verb = last && { join: ['join', 'joined'], undrain: ['return', 'returned'], drain: ['drain', 'drained'], remove: ['leave', 'left'] }[last.kind]
  return { title: last ? `${who} ${isOpen(last) ? `${verb[0]}${one ? 's' : ''}: keys that move` : `${verb[1]}: keys that moved`}` : 'One more node: keys that move', node: one ? own[0] : '',
    kring: last ? Math.min(1, amount(last) / (table.size * table.replicas)) : 1 / more,
    modulo: { before, after, part: movedByModulo(before, after), nodes: [...others, ...own].map(name => table.nodes.indexOf(name)) } }
}

const gcd = (a, b) => (b ? gcd(b, a % b) : a)

// movedByModulo is the part of all keys that get another node when hash mod nodes selects it and the number of nodes changes: only
// those stay whose hash, modulo the least common multiple of both numbers, is below the smaller one.
export const movedByModulo = (before, after) => 1 - gcd(before, after) / Math.max(before, after)
