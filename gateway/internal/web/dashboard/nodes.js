// The Nodes view: four figures, what is changing, and the nodes with their share, load and state.

import { inOrder } from './colours.js'
import { added, dev, killOrStart, slowOrHeal } from './dev.js'
import { h } from './dom.js'
import { now, state } from './feed.js'
import { bar, button, dot, spark } from './parts.js'
import { bytes, count, latency, moment, number, short, span } from './text.js'

const FEW = 12 // of more nodes, those that need a look come first, and the others on request

export function figures() {
  const r = state.rebalance, shares = (r?.nodes ?? []).filter(n => n.share > 0)
  const fullest = shares.length ? Math.max(...shares.map(n => n.copies_before / n.share)) : 1
  const figure = (name, value, unit, below) => h('div', {}, h('dt', {}, name), h('dd', {}, h('b', {}, value), unit && h('small', {}, unit), below))
  const line = part => spark(state.history.slice(-120).map(second => second[part]))
  return h('dl', { class: 'figures' },
    figure('Requests', r ? short(r.clients.requests_per_second) : '–', '/s',
      r && r.clients.errors_per_second > 0 ? h('p', { class: 'errors' }, errors(r.clients.errors_per_second)) : line('requests')),
    figure('Latency, p99', r?.clients.p99_us ? latency(r.clients.p99_us) : '–', '', line('p99')),
    figure('Transfers', r?.moves_left ? bytes(r.bytes_per_second) : 'none', r?.moves_left ? '/s' : '', line('moving')),
    figure('Fullest node', r ? fullest.toFixed(2) : '–', '× its share', bar(fullest / 1.5, { mark: 1 / 1.5 })))
}

const errors = perSecond => (perSecond < 1 ? 'errors' : `${short(perSecond)} errors/s`)

/** @param {Api['Node']} n */
const condition = n => {
  const joining = n.report?.joining_copies
  if (n.state !== 'up') return [n.state, n.state]
  if (n.report?.leaving) return ['draining', 'stopping']
  if (n.report?.suspect) return ['down', 'not responding']
  if (n.standing === 'full') return ['down', 'disk full']
  if (n.sidelined) return ['draining', 'sidelined']
  return joining ? ['joining', `+${number(joining)}`] : []
}

// urgency orders a long list. During a move most nodes receive copies, and they must not hide a node that fails.
/** @param {Api['Node']} n */
function urgency(n) {
  const [tone] = condition(n)
  if (tone === 'down') return 4
  if (n.report?.load?.errors_per_second) return 3
  return tone === 'joining' ? 1 : tone ? 2 : 0
}

// nodes lists them. act is called with the kind of operation and the node, select with a name.
export function nodes({ selected, all }, { act, add, select, point, more, attempt }) {
  const known = state.members?.nodes ?? [], shares = new Map((state.rebalance?.nodes ?? []).map(n => [n.node, n.share]))
  const places = new Map((state.table?.nodes ?? []).map((name, i) => [name, i]))
  const held = n => state.table?.held[places.get(n.node) ?? -1] ?? n.copies
  const most = Math.max(1, ...known.map(n => Math.max(held(n), shares.get(n.node) ?? 0)))
  const byName = new Map(known.map(n => [n.node, n])), sorted = inOrder(byName.keys()).flatMap(name => byName.get(name) ?? [])
  const shown = all || sorted.length <= FEW ? sorted : [...sorted].sort((a, b) => urgency(b) - urgency(a)).filter((n, i) => i < FEW || n.node === selected)
  /** @param {Api['Node']} n */
  const row = n => {
    const load = n.state === 'down' ? undefined : n.report?.load, [tone, text] = condition(n), open = n.node === selected
    return [h('tr', { key: n.node, class: open ? 'open' : '', onpointerenter: e => point({ node: n.node }, e), onpointerleave: e => point(null, e) },
      h('th', { scope: 'row' }, button([dot(n.node), n.node], () => select(open ? '' : n.node), { class: 'name', 'aria-expanded': String(open) }),
        text && h('em', { class: tone }, text), load && load.errors_per_second > 0 && h('em', { class: 'down' }, errors(load.errors_per_second))),
      h('td', { class: 'share' }, bar(held(n) / most, { name: n.node, mark: shares.has(n.node) ? (shares.get(n.node) ?? 0) / most : undefined }), h('span', {}, number(held(n)))),
      h('td', { class: 'wide' }, load ? short(load.reads_per_second + load.writes_per_second) : '–'),
      h('td', { class: 'wide' }, load?.p99_us ? latency(load.p99_us) : '–'),
      !dev.known && h('td', {}, load?.disk_free_bytes ? bytes(load.disk_free_bytes) : '–'), // in kring dev, all nodes share one disk
      dev.known && h('td', { class: 'orders', onpointerenter: e => point(null, e) }, killOrStart(n.node, attempt), ' ', slowOrHeal(n.node, attempt), ' ', button('Remove', () => act('remove', n), { class: 'small', 'aria-label': `Plan to remove ${n.node}` }))),
    open && h('tr', { key: `${n.node}/more`, class: 'more' }, h('td', { colspan: 5 }, details(n), actions(n, act)))]
  }
  return h('section', { key: 'nodes', class: 'card' },
    h('header', {}, h('h2', {}, sorted.length > FEW ? count(sorted.length, 'node') : 'Nodes'), button('Add a node', add, { class: 'main', disabled: dev.busy })),
    h('table', { class: dev.known ? 'acts' : '' }, h('thead', {}, h('tr', {}, h('th', { scope: 'col' }, 'Node'), h('th', { scope: 'col' }, 'Copies ', h('small', {}, '| fair share')),
      h('th', { scope: 'col', class: 'wide' }, 'Requests/s'), h('th', { scope: 'col', class: 'wide' }, 'p99'), !dev.known && h('th', { scope: 'col' }, 'Disk free'),
      dev.known && h('th', { scope: 'col' }, h('span', { class: 'unseen' }, 'Actions')))),
    h('tbody', {}, shown.map(row))), added(),
    sorted.length > FEW && h('p', { class: 'foot' }, button(all ? 'Show fewer' : `Show all ${sorted.length}`, more)))
}

/** @param {Api['Node']} node */
function details({ address, zone, weight, primaries, state: is, report }) {
  const fact = (name, value) => Boolean(value) && h('div', {}, h('dt', {}, name), h('dd', {}, value))
  const load = report?.load, since = is !== 'down' && report?.started || report?.state_since
  return h('dl', { class: 'facts' },
    fact('Address', address), fact('Zone', zone), fact('Weight', weight === 100 ? '' : String(weight)),
    fact(is === 'down' ? 'Down since' : 'Up since', since && `${moment(since)} (${span(now() - Date.parse(since))})`),
    fact('Latency, p99', is !== 'down' && load?.p99_us && latency(load.p99_us)),
    fact('Primary of', primaries > 0 && count(primaries, 'partition')), fact('Disk used', load && bytes(load.bytes_on_disk)),
    fact('Disk free', load?.disk_free_bytes && bytes(load.disk_free_bytes)), fact('Disk sync, p99', load?.sync_p99_ms && latency(load.sync_p99_ms * 1000)))
}

const actions = (n, act) => h('p', { class: 'actions' },
  n.state === 'draining' ? button('Return its share…', () => act('undrain', n)) : button('Drain…', () => act('drain', n)),
  button('Set weight…', () => act('set_weight', n)), button('Remove…', () => act('remove', n)))
