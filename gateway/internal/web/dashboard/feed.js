// What the page knows of the cluster. One stream of GET /v1/cluster/watch keeps it current; everything else reads `state`.
// Lists are bounded, and the partition map is changed in place: a page may stay open for weeks.

export const STALE = 2500 // ms of silence, after which the page says that its data is old: the gateway sends something every second
export const DATED = 5000 // ms, after which the state is old although the gateway answers: a round of its calls takes up to 3 s
const RETRY = 1000        // ms before a stream that the browser has given up is opened again
const REOPEN = 12000      // ms of silence before a stream is replaced that did not end
const ANSWER = 15000      // ms for the answer to a call: more than the gateway's own timeouts, whose errors name the cause
const KEPT = { history: 200, hour: 360, events: 500 }
const POINT = 10000       // ms between two points of the last hour
const NONE = []

/**
 * @typedef {{version: number, replicas: number, size: number, nodes: string[], primary: Int16Array, copies: number[][], joining: number[][], held: number[],
 *   sidelined: Set<number>}} Table
 * @typedef {{at: number, known?: boolean, requests: number, errors: number, p99: number, moving: number, hot?: boolean}} Point
 * @typedef {{table: Table?, cluster: Api['Cluster']?, members: Api['Members']?, rebalance: Api['Rebalance']?, operations: Api['Operation'][]?,
 *   operationsAt: number,
 *   events: (Api['Event'] & {steps?: number, from?: string})[], history: Point[], hour: Point[],
 *   heard: number, alive: number, lost: boolean, at: number, locked: string, answered: boolean,
 *   access: {name: string, readable: import('./key.js').Name[]}?}} State
 */

/** @type {State} */
export const state = {
  table: null,      // {version, replicas, size, nodes, primary, copies, joining, held, sidelined}: see take.table
  cluster: null, members: null, rebalance: null, operations: null, // as in the REST calls of those names; null: unknown
  operationsAt: 0,  // when operations was last known, by the gateway's clock; 0: it is current
  events: [],       // newest last; consecutive single steps are one entry
  history: [],      // of each second: {at, known, requests, errors, p99, moving}
  hour: [],         // of each 10 s in the last hour: {at, requests, errors, p99, moving}
  heard: 0,         // performance.now() when the gateway last sent its state; 0: never
  alive: 0,         // performance.now() when the gateway last sent anything
  lost: false,      // the stream broke, and the gateway refused another
  at: 0,            // the time of that state, by the gateway's clock
  locked: '',       // why the gateway refuses the token, or wants one; '': it does not
  answered: false,  // the gateway has answered without asking for a token, or has failed to answer
  access: null,     // the token's name, and the prefixes that it may read; null: the cluster has no tokens
}

/** @type {(what: {table?: boolean, flights?: object[]}) => void} */
let changed = () => {}
export const silence = () => performance.now() - state.heard
export const stale = () => state.heard > 0 && (state.lost || performance.now() - state.alive > STALE)
export const now = () => state.at + silence() // by the gateway's clock: the viewer's may be wrong

// knownClients returns the figures about clients, or null: no coordinator answers, the leader is too new, or no gateway has reported.
export const knownClients = () => (state.rebalance?.clients.unknown ? null : state.rebalance?.clients ?? null)

// heavyNow has the partitions that are hot or large now. The planner remembers a hot one for a while after it has cooled.
export const heavyNow = () => (state.cluster?.balance?.heavy ?? []).map(p => ({ ...p, hot: p.hot && !p.cooled }))
  .filter(p => p.hot || p.large)

const take = {
  access({ name, readable }) {
    state.access = { name, readable: readable.map(p => (p.prefix_base64 ? { key_base64: p.prefix_base64 } : { key: p.prefix ?? '' })) }
    changed({})
  },
  // Partitions name nodes by their place in `nodes`. held has the copies of each node: see tally.
  table({ version, replicas, nodes, partitions }) {
    const size = partitions.length
    const table = { version, replicas, size, nodes, primary: new Int16Array(size), copies: Array(size), joining: Array(size), held: [], sidelined: new Set() }
    partitions.forEach((p, i) => place(table, i, p))
    state.table = table
    tally(table)
    changed({ table: true })
  },
  moved({ version, partitions }) {
    const table = state.table, flights = []
    if (!table) return
    table.version = version
    for (const [i, p] of Object.entries(partitions)) {
      const before = table.copies[i], primary = table.primary[i]
      place(table, i, p)
      const arrived = table.copies[i].filter(n => !before.includes(n)), left = before.filter(n => !table.copies[i].includes(n))
      arrived.forEach((to, k) => flights.push({ partition: +i, from: left[k] ?? primary, to }))
      if (!arrived.length && table.primary[i] !== primary) flights.push({ partition: +i, from: primary, to: table.primary[i] })
    }
    tally(table)
    changed({ table: true, flights })
  },
  now({ time, ...parts }) {
    if (isAnother(parts.cluster?.cluster_id)) return startOver(true)
    if ('operations' in parts) { // the last known ones stay, and can still be paused or undone
      state.operationsAt = parts.operations || !state.operations ? 0 : state.operationsAt || state.at
      parts.operations ??= state.operations
    }
    Object.assign(state, parts, { at: Date.parse(time), heard: performance.now() })
    const c = knownClients()
    state.history.push({ at: state.at, known: Boolean(c), requests: c?.requests_per_second ?? 0,
      errors: Math.ceil(c?.errors_per_second ?? 0), p99: c?.p99_us ?? 0,
      moving: state.rebalance?.bytes_per_second ?? 0, hot: heavyNow().some(p => p.hot) })
    if (state.history.length > KEPT.history) state.history.shift()
    if (c && state.at - (state.hour.at(-1)?.at ?? 0) >= POINT) {
      state.hour.push(...state.history.slice(-1))
      state.hour = state.hour.filter(p => p.at > state.at - KEPT.hour * POINT)
    }
    const { table } = state, sidelined = () => String([...table?.sidelined ?? []]), before = sidelined()
    if (table) tally(table)
    changed({ table: sidelined() !== before })
  },
  // A gateway that has restarted has forgotten the earlier points.
  history({ points }) {
    const sent = points.map(([at, requests, errors, p99, moving]) => ({ at: at * 1000, requests, errors, p99, moving }))
    state.hour = [...state.hour.filter(p => p.at < sent[0].at), ...sent]
  },
  happened(event) {
    // Coordinators that were restored from a backup send their events again, and reuse the IDs of later ones.
    while ((state.events.at(-1)?.id ?? -1) >= event.id) state.events.pop()
    const last = state.events.at(-1), step = event.type === 'moves' || event.type === 'handover'
    if (step && last?.steps) Object.assign(last, { steps: last.steps + (event.count ?? 1), time: event.time, id: event.id })
    else state.events.push(step ? { id: event.id, type: 'steps', steps: event.count ?? 1, from: event.time, time: event.time } : event)
    if (state.events.length > KEPT.events) state.events.shift()
    changed({})
  },
}

let clusterID = ''
const isAnother = id => Boolean(id) && id !== (clusterID ||= id)

// startOver loads the page again, because the cluster or the viewer's rights are no longer the same. Every view holds
// something of before: events, keys, or a plan to remove a node. The address may name a key too, and loses it unless
// keepAddress is set. Nothing may delay this, not even unsaved text.
function startOver(keepAddress = false) {
  close()
  document.body.hidden = true
  history.replaceState(null, '', keepAddress ? location.href : bareAddress())
  location.reload()
}

const bareAddress = () => location.hash.replace(/\?.*/s, '') || '#/'

// claimAddress removes the key or prefix from an address that another sign-in has left in the tab's history. A page cannot
// change the other entries, so each entry carries the ID of the sign-in that has used it. A pasted link has none yet.
export function claimAddress() {
  if (history.state && history.state.signInID !== signInID) history.replaceState(null, '', bareAddress())
  if (hasData) history.replaceState({ signInID }, '')
}

function place(table, i, [primary, copies, joining = NONE]) {
  table.primary[i] = primary
  table.copies[i] = copies
  table.joining[i] = joining
}

// The joiners of a sidelined node are sidelined copies: they receive every write, and count as copies. Those of a full or failed node do not.
const sidelinedOf = table => new Set((state.members?.nodes ?? []).filter(n => n.sidelined && (n.standing === 'aside' || n.standing === 'draining'))
  .map(n => table.nodes.indexOf(n.node)))

// copiesOf returns the nodes that have a partition in sync, and then those with a sidelined copy.
/** @param {Table} table @param {number} partition */
export const copiesOf = ({ copies, joining, sidelined }, partition) => (sidelined.size
  ? [...copies[partition], ...joining[partition].filter(n => sidelined.has(n))] : copies[partition])

// tally takes the copies of each node from the members, sidelined copies included. The members arrive together with the
// progress of changes. The partition map arrives at other times, so its counts serve only until the members are known.
function tally(table) {
  table.sidelined = sidelinedOf(table)
  table.held = table.nodes.map(() => 0)
  if (!state.members) for (const nodes of table.copies) for (const n of nodes) table.held[n]++
  for (const { node, copies, report } of state.members?.nodes ?? []) {
    const n = table.nodes.indexOf(node)
    if (n >= 0) table.held[n] = copies + (table.sidelined.has(n) ? report?.joining_copies ?? 0 : 0)
  }
}

// The token and the ID of its sign-in are kept for this tab only. Without storage, they last until the page is closed.
function stored(name) {
  try { return sessionStorage[name] ?? '' } catch { return '' }
}
let token = stored('kringToken'), signInID = stored('kringSignIn')

// The Back button can bring back this page with all its data, after its sign-in has ended in a later one.
addEventListener('pageshow', e => {
  if (e.persisted && (token !== stored('kringToken') || signInID !== stored('kringSignIn'))) startOver()
})

let hasData = false // the gateway has answered a request with this token
let refusedAt = ''  // the address at which it last refused a request for lack of rights
/** @type {string | undefined} */
let rights          // the data of the stream's first event access; '': the cluster had no tokens

export const hasToken = () => token !== ''

export const randomID = () => [...crypto.getRandomValues(new Uint8Array(16))].map(b => b.toString(16).padStart(2, '0')).join('')

// renewSignIn ends the present sign-in, and begins one with this token. It reports whether that will survive a reload.
function renewSignIn(text = token) {
  token = text
  signInID = randomID()
  try { Object.assign(sessionStorage, { kringToken: token, kringSignIn: signInID }) } catch { return false }
  return true
}

// signIn uses a token from now on. A link that needed one still leads to its page.
export function signIn(text) {
  if (renewSignIn(text.trim()) && hasData) return startOver(refusedAt === location.hash)
  rights = undefined
  open()
}

export function signOut() {
  renewSignIn('')
  startOver()
}

// lock shows the form for a token, and returns the error for the request that the gateway has refused.
function lock(why) {
  renewSignIn()
  if (hasData || history.state) startOver()
  state.locked = why
  changed({})
  return new Error(why)
}

// request is fetch with the token.
async function request(path, { headers, ...options }) {
  if (/[^!-~]/.test(token)) throw lock('this is no token: it has a space, or a character that is invisible or not ASCII')
  const sent = token, at = location.hash
  const answer = await fetch(path, { ...options, cache: 'no-store', headers: sent ? { ...headers, Authorization: `Bearer ${sent}` } : headers })
  if (answer.status === 403 && (options.method ?? 'GET') === 'GET') refusedAt = at // a refused write was no link
  if (answer.ok && !hasData) {
    hasData = true
    claimAddress()
  }
  if (answer.status !== 401) return answer
  const { detail = 'a token is needed' } = await answer.json().catch(() => ({})) // a proxy may have answered
  throw sent === token ? lock(detail) : new Error(detail)
}

let stream, retry, last = '0'

// open reads the stream with fetch, because an EventSource cannot send a token.
async function open() {
  close()
  const mine = stream = new AbortController()
  let heard = false
  try {
    const answer = await request(`v1/cluster/watch?after=${last}`, { headers: { Accept: 'text/event-stream' }, signal: mine.signal })
    if (answer.ok && answer.body) {
      state.locked = ''
      const pieces = answer.body.pipeThrough(new TextDecoderStream()).getReader()
      let text = ''
      for (let piece = await pieces.read(); !piece.done; piece = await pieces.read()) {
        heard = true
        state.alive = performance.now()
        state.lost = false
        const blocks = (text + piece.value).split('\n\n')
        text = blocks.pop() ?? ''
        blocks.forEach(hear)
        markAnswered()
      }
    }
  } catch { /* the connection broke, or a newer one replaced it */ }
  if (stream !== mine || state.locked) return
  markAnswered()
  retry = setTimeout(open, RETRY)
  if (!heard && !state.lost) {
    state.lost = true
    changed({})
  }
}

function markAnswered() {
  if (!state.answered) changed({})
  state.answered = true
}

// hear takes one event: lines of "name: value".
function hear(block) {
  const { id, event, data } = Object.fromEntries(block.split('\n').map(line => line.split(/: (.*)/s)))
  last = id ?? last
  if (!(event in take) || !stream) return
  rights ??= event === 'access' ? data : ''
  if (event === 'access' && data !== rights) {
    renewSignIn()
    return startOver()
  }
  try {
    take[event](JSON.parse(data))
  } catch (e) { reportError(e) } // open would take it for a broken connection
}

function close() {
  clearTimeout(retry)
  stream?.abort()
  stream = null
}

// start follows the cluster while the page is visible, and calls listener with what has changed. A hidden page holds no connection: a
// browser opens only six to one host. A connection that died silently is replaced.
export function start(listener) {
  changed = listener
  document.addEventListener('visibilitychange', () => {
    if (document.hidden) return close()
    state.alive = performance.now() // the silence until now was that of the page
    open()
  })
  setInterval(() => { if (!document.hidden && !state.locked && stale() && silence() % REOPEN > REOPEN - 1000) open() }, 1000)
  if (!document.hidden) open()
}

// watch calls news when a watch of keys has begun, and whenever a key changes. It returns when the stream ends.
export async function watch(query, signal, news) {
  try {
    const answer = await request(`v1/watch?${query}`, { headers: { Accept: 'application/x-ndjson' }, signal })
    if (!answer.ok || !answer.body) return answer.status < 500 ? 'refused' : 'ended'
    const pieces = answer.body.pipeThrough(new TextDecoderStream()).getReader()
    let text = ''
    for (let piece = await pieces.read(); !piece.done; piece = await pieces.read()) {
      const lines = (text + piece.value).split('\n')
      text = lines.pop() ?? ''
      if (lines.some(line => line && !['position', 'stalled'].includes(JSON.parse(line).event))) news()
    }
  } catch { /* the connection broke, or the caller ended it */ }
  return 'ended'
}

// call sends a request. An error has the gateway's own words, its code, and the plan of a refused preview. Its outcome is
// 'unknown' if the request may have made a change: only the gateway's own refusal rules that out, and not a proxy's error.
export async function call(method, path, body, headers) {
  const unknown = method === 'GET' || path.endsWith('dry_run=true') ? 'none' : 'unknown'
  const unanswered = () => Object.assign(new Error(stale() ? 'This gateway does not answer.' : 'The request got no answer.'), { outcome: unknown })
  let answer
  try {
    answer = await request(path, {
      method, body: body && JSON.stringify(body), headers: { Accept: 'application/json', ...headers }, signal: AbortSignal.timeout(ANSWER),
    })
  } catch {
    throw state.locked ? new Error(state.locked) : unanswered()
  }
  const content = await answer.json().catch(() => ({ broken: true }))
  if (content.broken && answer.status !== 204 && (answer.ok || answer.status >= 500)) throw unanswered()
  if (answer.ok) return content
  const { detail = `${answer.status} ${answer.statusText}`, code, plan, outcome = answer.status < 500 ? 'none' : unknown } = content
  throw Object.assign(new Error(detail), { code, plan, outcome })
}
