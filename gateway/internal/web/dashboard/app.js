// The page: what the viewer has selected, and how state and selection are drawn.

import { asOf, changing, left, running } from './account.js'
import { heavyPartitions, loadRatio, times, UNEVEN } from './balance.js'
import { busy } from './busy.js'
import { events, operations, present } from './changes.js'
import { chart } from './chart.js'
import { addNode, followDev, handy, traffic } from './dev.js'
import { fill, h } from './dom.js'
import { call, claimAddress, DATED, heavyNow, now, silence, stale, start, state } from './feed.js'
import { hour } from './hour.js'
import { freeName, joinForm } from './join.js'
import { keys, route as routeKeys } from './keys.js'
import { answer, spoken } from './lookup.js'
import { members } from './members.js'
import { extraRoom } from './names.js'
import { figures, nodes } from './nodes.js'
import { orderFailure } from './outage.js'
import { bar, button, focusOn, zoneOf } from './parts.js'
import { locate } from './place.js'
import { begin, newPlan, planForm } from './plan.js'
import { NOWHERE, Ring } from './ring.js'
import { account, signInForm } from './sign-in.js'
import { compare, lacksCopies, lag, stoppedOf, story } from './story.js'
import { clock, count, number, percent } from './text.js'
import { route as routeUsage, usage } from './usage.js'

const element = id => /** @type {HTMLElement} */ (document.getElementById(id))
const input = id => /** @type {HTMLInputElement} */ (element(id))
const views = { nodes: 'Nodes', activity: 'Activity', keys: 'Keys', space: 'Space' }
/** @type {{tab: string, node: string, partition: number, point: {node?: string, partition?: number, modulo?: boolean}?, key: string, modulo: boolean, form: any, all: boolean, error: string, errorIn: string}} */
const view = { tab: 'nodes', node: '', partition: -1, point: null, key: '', modulo: false, form: null, all: false, error: '', errorIn: '' }

let asked = 0
const paint = () => { asked ||= requestAnimationFrame(() => { asked = 0; draw() }) }
const set = change => { Object.assign(view, change); paint() }

// --- What the viewer does

const ring = new Ring(element('ring'), (at, clicked) => {
  if (!clicked) return set({ point: at })
  if (at?.node) return select(view.node === at.node ? '' : at.node)
  set({ key: '', node: '', modulo: false, partition: at?.partition ?? -1 })
})
const select = node => set({ node, key: '', partition: -1, modulo: false, point: null })

// pointAt shows what the pointer is on. A pointer that has not moved since a form closed points at nothing: the page has changed under it.
/** @type {{x: number, y: number}?} */
let rests = null
const pointAt = (point, e) => {
  if (rests && Math.hypot(e.clientX - rests.x, e.clientY - rests.y) < 4) return
  rests = null
  set({ point })
}
/** @type {{x: number, y: number}?} */
let pointer = null
for (const event of /** @type {const} */ (['pointermove', 'pointerdown'])) addEventListener(event, e => { pointer = { x: e.clientX, y: e.clientY } }, { passive: true })

let opener // has the focus again when a form closes
function openForm(form, first = '#form') {
  opener = document.activeElement
  set({ form, error: '' })
  focusOn(first)
}
function closeForm() {
  set({ form: null })
  if (opener?.isConnected) opener.focus()
}
function lookUp(key) {
  input('key').value = key
  set({ key, partition: -1, node: '', modulo: false, point: null })
}
const changeForm = change => set({ form: { ...view.form, ...change } })

const plan = (kind, node) => openForm(newPlan(kind, node))

// showChange brings the progress into the window. On a phone, it is far from the buttons that start a change.
function showChange() {
  focusOn('#change')
  requestAnimationFrame(() => requestAnimationFrame(() => element('change').scrollIntoView({ block: phone.matches ? 'center' : 'nearest' })))
}

async function confirm() {
  const { form } = view, starting = begin(form)
  paint()
  const started = await starting
  if (view.form !== form) return set({ error: form.failure, errorIn: 'panel' }) // the viewer has gone to another view
  if (!started) return paint()
  set({ form: null })
  rests = pointer
  select('') // the ring shows the move
  showChange()
}

// attempt shows why an order has failed, in the card that has its button.
const attempt = (request, errorIn = 'panel') => request.then(() => set({ error: '' }), e => set({ error: orderFailure(e), errorIn }))
const failureIn = card => view.error && view.errorIn === card
  && h('p', { key: 'error', class: 'error', role: 'alert' }, view.error, ' ', button('Dismiss', () => set({ error: '' })))
const add = () => (state.cluster?.dev ? attempt(addNode().then(showChange)) : openForm({ name: freeName(), address: '' }))
const changeIn = card => ({ ids }, verb) => attempt(Promise.all(ids.map(id => call('POST', `v1/operations/${id}/${verb}`))), card)
const pauseAll = paused => attempt(call('PUT', 'v1/cluster/rebalance', { ...(state.rebalance?.chosen ?? state.rebalance?.settings), paused }), 'change')

// --- What is drawn

const tones = { healthy: 'good', degraded: 'warn', partial: 'bad', forming: 'warn', unknown: 'warn' }

function draw() {
  const old = stale(), told = story(state, now(), old), compared = !told.tone && compare(state, now())
  const dated = old || state.heard > 0 && silence() > DATED
  const health = old ? 'no answer' : !dated && state.cluster?.health || 'connecting'
  document.documentElement.classList.toggle('stale', dated)
  document.documentElement.classList.toggle('locked', Boolean(state.locked))
  document.documentElement.style.setProperty('--long', String(extraRoom(state.table?.nodes ?? [])))
  document.title = state.cluster?.cluster_name ? `${state.cluster.cluster_name} · ${health}` : 'Kring'
  fill(element('status'), state.cluster?.cluster_name && h('span', { class: 'cluster' }, state.cluster.cluster_name), h('span', { class: `pill ${old ? 'bad' : tones[health] ?? ''}` }, health),
    modes().map(text => h('span', { class: 'pill' }, text)))
  fill(element('live'), state.heard > 0 && (dated ? `as of ${clock(state.at)}` : 'live'))
  fill(element('account'), account(() => openForm({ signIn: true }, '#token')))
  const others = old ? (state.members?.gateways ?? []).map(g => g.address).filter(a => a && a !== location.host) : []
  fill(element('story'),
    h('div', { class: `told ${told.tone ?? ''}` }, h('h1', {}, told.title),
      h('p', {}, told.text, others.length > 0 && [' Other gateways: ', others.map(a => [h('a', { key: a, href: `${location.protocol}//${a}/` }, a), ' '])]),
      !dated && explanations(state.cluster)),
    compared && comparison(compared))
  if (element('spoken').textContent !== told.title) element('spoken').textContent = told.title // only what is new is read out
  drawRing(compared)
  fill(element('handy'), phone.matches && handy(view.node, attempt))
  fill(element('change'), state.table && present({ change: changeIn('change'), pauseAll }), failureIn('change'))
  fill(element('traffic'), traffic(attempt))
  drawChart()
  fill(element('tabs'), Object.entries(views).map(([id, name]) => h('a', { key: id, href: `#/${id}`, 'aria-current': view.tab === id && !view.form ? 'page' : undefined }, name)))
  element('panel').inert = element('change').inert = old && !state.locked
  fill(element('panel'), failureIn('panel'), panel())
}

const phone = matchMedia('(max-width: 640px)')
phone.addEventListener('change', paint)

// modes are the states of the cluster that its health does not show.
function modes() {
  const { standby, read_only: readOnly } = state.cluster ?? {}
  return [standby ? `standby, ${lag(standby, now())}` : readOnly && 'read-only', state.rebalance?.settings.paused && 'moves paused'].filter(Boolean)
}

let plotWidth = 0, charted = ''
new ResizeObserver(([{ contentRect }]) => { plotWidth = Math.round(contentRect.width); paint() }).observe(element('plot'))

// The chart changes once a second, and the ring much more often.
function drawChart() {
  const version = `${plotWidth} ${state.at} ${state.hour.length} ${state.events.at(-1)?.id}`
  if (version !== charted && plotWidth > 0 && state.at) fill(element('plot'), chart(plotWidth, state.at))
  charted = version
}

// explanations lists what partitions wait for, and the concerns, in the words of `kring status`.
/** @param {Api['Cluster']?} cluster */
function explanations(cluster) {
  const rows = [...(cluster?.waits ?? []).map(w => ({ tone: 'bad', reason: `${count(w.partitions.length, 'partition')}: ${w.reason}`, remedy: w.remedy })),
    ...(cluster?.concerns ?? []).map(c => ({ tone: c.degrades ? 'bad' : 'warn', reason: c.reason, remedy: c.remedy }))]
  const most = 3, item = r => h('li', { class: r.tone }, r.reason, h('small', {}, `Remedy: ${r.remedy}`))
  return rows.length > 0 && h('ul', { class: 'explanations', 'aria-label': 'Reasons and remedies' }, rows.slice(0, most).map(item),
    rows.length > most && h('li', { key: 'more' }, h('details', {}, h('summary', {}, `${rows.length - most} more`), h('ul', {}, rows.slice(most).map(item)))))
}

// Each row shows on the ring what it counts: the keys of the node that joined or left, and those that hash mod nodes would move.
function comparison({ title, node, kring, modulo }) {
  const row = (tone, name, part, pressed, point, press) => {
    const cells = [h('span', {}, name), bar(part, { tone }), h('b', {}, percent(part))]
    return press ? h('button', { key: tone, type: 'button', class: 'row', 'aria-pressed': String(pressed), onclick: press,
      onpointerenter: () => set({ point }), onpointerleave: () => set({ point: null }) }, cells) : h('div', { key: `${tone} alone`, class: 'row' }, cells)
  }
  return h('div', { class: 'compare', role: 'group', 'aria-label': 'Comparison' }, h('p', {}, title),
    row('ours', 'consistent hashing', kring, view.node === node, { node }, state.table?.nodes.includes(node) && (() => select(view.node === node ? '' : node))),
    row('theirs', `hash mod ${modulo.after}`, modulo.part, view.modulo, { modulo: true }, () => set({ modulo: !view.modulo, node: '', key: '', partition: -1 })))
}

function panel() {
  const { form, tab } = view
  if (state.locked) return signInForm()
  if (!state.answered) return null // the views would ask for data that may need a token
  if (form?.signIn) return signInForm(closeForm)
  if (form?.kind) return planForm(form, { close: closeForm, confirm, changed: paint })
  if (form) return joinForm(form, { close: closeForm, change: changeForm })
  if (tab === 'activity') return [hour(), operations({ change: changeIn('panel') }), busy({ changed: paint, point: lookUp }), events()]
  if (tab === 'keys') return keys({ changed: paint, point: lookUp })
  if (tab === 'space') return usage({ changed: paint })
  return [
    nodes({ selected: view.node, all: view.all }, { act: plan, select, add, attempt, point: pointAt, more: () => set({ all: !view.all }) }),
    figures(), heavyPartitions(partition => set({ partition, key: '', node: '', modulo: false, point: null })), members(), events(6)]
}

// What the pointer is on comes before what was selected.
/** @returns {{node: number, partition: number, modulo?: {part: number}}} */
function focus(compared) {
  const { table } = state, { point, key, form } = view
  if (!table) return NOWHERE
  if (compared && (point ? point.modulo : view.modulo && !form)) return { ...NOWHERE, modulo: compared.modulo }
  const partition = point ? point.partition ?? -1 : key ? locate(key, table.size).partition : view.partition
  const node = partition >= 0 ? '' : point?.node ?? form?.node ?? view.node
  return { node: node ? table.nodes.indexOf(node) : -1, partition: partition < table.size ? partition : -1 }
}

// hubAtRest has the figure that the planner works on while keys are hot, and otherwise the partitions.
function hubAtRest(table) {
  const { busiest, hot_partitions: hot = 0 } = state.cluster?.balance ?? {}, missing = lacksCopies(state)
  if (busiest && !missing && (hot > 0 || busiest.ratio > UNEVEN)) return { title: times(busiest.ratio), lines: ['busiest node', 'against its share'] }
  return { title: number(table.size), lines: ['partitions', missing ? 'some lack copies' : `${table.replicas} ${table.replicas > 1 ? 'copies' : 'copy'} each`] }
}

// legend explains those marks of the ring that not every cluster has.
function legend() {
  const heavy = heavyNow(), grouped = state.members?.nodes.some(n => n.group)
  return [stoppedOf(state).length > 0 && 'Red bars: partitions that cannot serve', zoned() ? 'Bands: zones' : grouped && 'Bands: groups of nodes', zoned() && grouped && 'Dashes: groups of the marked nodes', state.cluster?.balance?.busiest && 'Halo: load',
    heavy.some(p => p.hot) && 'Dots: hot partitions', heavy.some(p => p.large) && 'Squares: large partitions'].map(text => (text ? h('li', { key: text }, text) : null))
}

const zoned = () => new Set(state.members?.nodes.map(zoneOf)).size > 1

// hubOf has the partitions that cannot serve, or else the progress of the newest change, or else the figure at rest.
function hubOf(table) {
  const stopped = stoppedOf(state).length
  if (stopped) return { title: number(stopped), lines: ['cannot serve', `of ${number(table.size)}`], bad: true }
  const c = running(state).find(one => one.copies_total), done = c?.progress?.percent ?? 0
  return c ? { title: `${done}%`, lines: [asOf(state) || 'of the data', `${number(c.copies_total - left(c))} of ${number(c.copies_total)} copies`], part: done / 100 } : hubAtRest(table)
}

let news = {} // what has changed since the ring was drawn last
function drawRing(compared) {
  const { table } = state
  const at = focus(compared), canvas = element('ring')
  fill(element('answer'), answer(at.partition >= 0 && !view.point ? view.key : '', at.partition, lookUp))
  fill(element('marks'), legend())
  if (!table) return
  canvas.setAttribute('aria-valuemax', String(table.size - 1))
  canvas.setAttribute('aria-valuenow', String(Math.max(0, at.partition)))
  canvas.setAttribute('aria-valuetext', spoken(at.partition))
  canvas.dataset.node = table.nodes[at.node] ?? ''
  const shares = new Map((state.rebalance?.nodes ?? []).map(n => [n.node, n.share]))
  const inZones = zoned(), bandOf = n => (inZones ? zoneOf(n) : n.group ? `group ${n.group}` : '')
  ring.show({
    table, focus: at, changing: changing(state), heavy: heavyNow(), zoned: inZones, stopped: stoppedOf(state), lost: state.cluster?.lost_zones ?? [],
    members: new Map((state.members?.nodes ?? []).map(n => [n.node, { state: n.label, share: shares.get(n.node), group: n.group, band: bandOf(n), load: loadRatio(n) }])),
    hub: at.modulo ? { title: percent(at.modulo.part), lines: ['of all keys', 'would move'], part: at.modulo.part } : hubOf(table),
  }, news)
  news = {}
}

// --- Keyboard, theme, address

const steps = { ArrowRight: 1, ArrowUp: 1, ArrowLeft: -1, ArrowDown: -1, PageUp: 32, PageDown: -32 }
element('ring').addEventListener('keydown', e => {
  if (!(e.key in steps) || !state.table) return
  e.preventDefault()
  const { size } = state.table, from = focus().partition
  set({ key: '', modulo: false, point: null, partition: (Math.max(0, from) + (from < 0 ? 0 : steps[e.key]) + size) % size })
})
element('key').addEventListener('input', () => set({ key: input('key').value, partition: -1, modulo: false, point: null }))
addEventListener('keydown', e => {
  if (e.key === 'Escape') {
    input('key').value = ''
    set({ key: '', partition: -1, node: '', modulo: false, point: null })
    if (view.form && !view.form.busy) closeForm()
  }
  if (e.target instanceof Element && e.target.closest('input, textarea') || e.metaKey || e.ctrlKey || e.altKey) return
  if (e.key === '/') { e.preventDefault(); element('key').focus() }
  const tab = Object.keys(views)[Number(e.key) - 1]
  if (tab) location.hash = `#/${tab}`
})

const root = document.documentElement, isDark = () => (root.dataset.theme ?? (matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light')) === 'dark'
const kept = { get theme() { try { return localStorage.kringTheme } catch { return undefined } }, set theme(name) { try { localStorage.kringTheme = name } catch { /* for this visit only */ } } }
if (kept.theme === 'dark' || kept.theme === 'light') root.dataset.theme = kept.theme
element('theme').addEventListener('click', () => { root.dataset.theme = kept.theme = isDark() ? 'light' : 'dark' })

function route() {
  claimAddress()
  const [, tab = '', query] = /^#\/(\w*)\??(.*)/.exec(location.hash) ?? []
  if (tab === 'keys') routeKeys(new URLSearchParams(query))
  if (tab === 'space') routeUsage(new URLSearchParams(query))
  set({ tab: Object.hasOwn(views, tab) ? tab : 'nodes', form: null })
}
addEventListener('hashchange', route)
route()
setInterval(() => { if (!document.hidden && silence() > 1500) paint() }, 500) // ages grow while nothing comes
followDev(paint)
start(({ table, flights = [] }) => {
  if (table) news = { table: true, flights: [...(news.flights ?? []), ...flights].slice(-1000) }
  paint()
})
