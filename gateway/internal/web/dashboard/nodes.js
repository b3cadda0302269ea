// The Nodes view: the nodes with their copies, bytes and load against their shares, and five figures.

import { changing } from './account.js'
import { UNEVEN } from './balance.js'
import { capacityText, resources, scarcestCell } from './capacity.js'
import { inOrder } from './colours.js'
import { added, dev, killOrStart, slowOrHeal } from './dev.js'
import { h } from './dom.js'
import { knownClients, now, state } from './feed.js'
import { partsOf } from './names.js'
import { bar, button, dot, spark, zoneOf } from './parts.js'
import { bytes, count, latency, moment, number, short, span } from './text.js'

const FEW = 12  // of more nodes, the others are shown on request
const WHOLE = 24 // characters of a name, up to which a large window shows its end
const OWN = 8   // characters that a cut name always shows. A name that needs more to be distinct takes several lines
const FIXED = 6 // of more nodes, those that need a look come first. Fewer keep their places, and so do their buttons

export function figures() {
  const r = state.rebalance, shares = (r?.nodes ?? []).filter(n => n.share > 0), balance = state.cluster?.balance
  // In a nearly empty cluster, the planner counts copies.
  const fullest = balance?.fullest?.ratio ?? (r ? Math.max(...shares.map(n => (heldBy(n.node) ?? n.copies_before) / n.share), shares.length ? 0 : 1) : undefined)
  const figure = (name, value, unit, below) => h('div', {}, h('dt', {}, name), h('dd', {}, h('b', {}, value), unit && h('small', {}, unit), below))
  const peak = (name, ratio, otherwise) => (ratio === undefined ? figure(name, otherwise)
    : figure(name, ratio.toFixed(2), '× share', bar(ratio / 2, { mark: 1 / 2, tone: ratio > UNEVEN ? 'over' : undefined })))
  const line = part => spark(state.history.slice(-120).filter(second => second.known).map(second => second[part]))
  const c = knownClients()
  return h('dl', { class: 'figures' },
    figure('Requests', c ? short(c.requests_per_second) : '–', '/s',
      c && c.errors_per_second > 0 ? h('p', { class: 'errors' }, errors(c.errors_per_second)) : line('requests')),
    figure('Latency, p99', c?.p99_us ? latency(c.p99_us) : '–', '', line('p99')),
    figure('Moves', r?.moves_left ? bytes(r.bytes_per_second) : r ? 'none' : '–', r?.moves_left ? '/s' : '', line('moving')),
    peak('Busiest node', balance?.busiest?.ratio, balance ? 'low load' : '–'), peak('Fullest node', fullest, '–'))
}

const heldBy = name => state.table?.held[state.table.nodes.indexOf(name)]

const errors = perSecond => (perSecond < 1 ? 'errors' : `${short(perSecond)} errors/s`)

const tones = { down: 'down', suspect: 'down', full: 'down', leaving: 'draining', sidelined: 'draining', draining: 'draining' }

// catchingUp counts the copies of a node that are neither in sync, nor sidelined, nor waiting.
/** @param {Api['Node']} n */
const catchingUp = n => (n.waiting_copies || state.table?.sidelined.has(state.table.nodes.indexOf(n.node)) ? 0 : n.report?.joining_copies ?? 0)

// gauges returns the cell of a node for one amount, with a bar and a mark at its share. All bars have one scale, of least or more.
/** @param {Api['Node'][]} all @param {(n: Api['Node']) => (number | undefined)[]} of */
function gauges(all, of, text, least, classes) {
  const most = 1.1 * Math.max(least, ...all.flatMap(of).map(amount => amount ?? 0))
  return (n, more) => {
    const [amount, share] = of(n)
    return h('td', { class: classes, title: share !== undefined && `Its share is ${text(share)}` }, amount === undefined ? '–'
      : [h('span', {}, text(amount)), more, bar(amount / most, { name: n.node, mark: share ? share / most : undefined })])
  }
}

// urgency orders a long list: ill nodes, and then those of a change. During a move most nodes receive copies, so that does not count.
/** @param {Api['Node']} n @param {Set<string>} parts */
function urgency(n, parts) {
  if (tones[n.label] === 'down') return n.label === 'down' ? 5 : 4
  if (n.report?.load?.errors_per_second || n.label === 'sidelined' || n.label === 'leaving') return 3
  return parts.has(n.node) ? 2 : n.label === 'up' ? 0 : 1
}

// nodes lists them. act is called with the kind of operation and the node, select with a name.
export function nodes({ selected, all }, { act, add, select, point, more, attempt }) {
  const known = state.members?.nodes ?? [], shares = new Map((state.rebalance?.nodes ?? []).map(n => [n.node, n.share])), parts = changing(state)
  const measured = known.some(n => n.amounts), placed = known.some(n => n.zone || n.group), estimated = known.some(n => n.utilization)
  const reported = n => (n.label === 'down' ? undefined : n.report?.load), amounts = n => (n.label === 'down' ? undefined : n.amounts)
  const requests = load => load && load.reads_per_second + load.writes_per_second
  const copies = gauges(known, n => [heldBy(n.node) ?? n.copies, shares.get(n.node)], number, 1, 'share')
  // If the room is short, a name loses the end that all names share, and then its beginning.
  const names = partsOf(known.map(n => n.node))
  const nameOf = ({ node }) => {
    const [head, own, tail] = names.get(node) ?? ['', node, '']
    return h('bdi', {}, head + own, tail && (node.length > WHOLE ? '…' : h('span', { class: 'wide' }, tail)))
  }
  const cells = [gauges(known, n => [amounts(n)?.bytes, amounts(n)?.bytes_share], bytes, 1 << 20, 'share wide'),
    gauges(known, n => (measured ? [amounts(n)?.load, amounts(n)?.load_share] : [requests(reported(n))]), short, 20, 'share wide')]
  const byName = new Map(known.map(n => [n.node, n])), sorted = inOrder(byName.keys()).flatMap(name => byName.get(name) ?? [])
  if (sorted.length > FIXED) sorted.sort((a, b) => urgency(b, parts) - urgency(a, parts))
  const shown = sorted.filter((n, i) => all || i < FEW || n.node === selected)
  const columns = [['Node'], placed && [known.some(n => n.group) ? known.some(n => n.zone) ? 'Zone, group' : 'Group' : 'Zone', 'zone'], ['Primaries', 'primaries'], ['Copies', 'share'], ['Bytes', 'share wide'],
    [measured ? 'Load/s' : 'Requests/s', 'share wide'], ['p99', 'wide'], estimated && ['Used', 'scarcest'], !dev.known && ['Disk free', 'wide']].filter(c => c !== false)
  /** @param {Api['Node']} n */
  const row = n => {
    const load = reported(n), open = n.node === selected, joining = catchingUp(n), failing = load && load.errors_per_second > 0
    return [h('tr', { key: n.node, class: open ? 'open' : parts.has(n.node) ? 'part' : '', onpointerenter: e => point({ node: n.node }, e), onpointerleave: e => point(null, e) },
      h('th', { scope: 'row', title: n.note }, h('div', {}, dot(n.node, parts.has(n.node)), button(nameOf(n), () => select(open ? '' : n.node), { class: (names.get(n.node)?.[1].length ?? 0) > OWN ? 'name wraps' : 'name', title: n.node, 'aria-label': n.node, 'aria-expanded': String(open) }),
        n.label !== 'up' && h('em', { class: tones[n.label] }, n.label), failing && h('em', { class: 'down' }, errors(load.errors_per_second)),
        n.note && n.label === 'up' && !failing && h('small', { class: 'notes' }, n.note))),
      placed && h('td', { class: 'zone', title: n.zone }, h('div', {}, h('span', {}, h('bdi', {}, zoneOf(n))), n.group && `${zoneOf(n) && ', '}${n.group}`)),
      h('td', { class: 'primaries' }, number(n.primaries)),
      n.waiting_copies ? h('td', { class: 'share waits' }, `${n.copies ? `${number(n.copies)}, ` : ''}${number(n.waiting_copies)} waiting`)
        : copies(n, joining > 0 && h('em', { class: 'joining' }, `+${number(joining)}`)),
      cells.map(cell => cell(n)),
      h('td', { class: 'wide' }, load?.p99_us ? latency(load.p99_us) : '–'),
      estimated && scarcestCell(n),
      !dev.known && h('td', { class: 'wide' }, load?.disk_free_bytes ? bytes(load.disk_free_bytes) : '–'), // in kring dev, all nodes share one disk
      dev.known && h('td', { class: 'orders', onpointerenter: e => point(null, e) }, killOrStart(n.node, attempt), ' ', slowOrHeal(n.node, attempt), ' ', button('Remove', () => act('remove', n), { class: 'small', 'aria-label': `Plan to remove ${n.node}` }))),
    open && h('tr', { key: `${n.node}/more`, class: 'more' }, h('td', { colspan: columns.length + Number(Boolean(dev.known)) }, details(n), actions(n, act)))]
  }
  return h('section', { key: 'nodes', class: 'card nodes' },
    h('header', {}, h('h2', {}, state.members ? count(sorted.length, 'node') : 'Nodes are not known'), h('span', { class: 'grow' }),
      sorted.length > FEW && button(all ? 'Show fewer' : `Show all ${sorted.length}`, more), button('Add a node', add, { class: 'main', disabled: dev.busy })),
    h('table', { class: dev.known ? 'acts' : '' }, h('thead', {}, h('tr', {}, columns.map(([name, classes]) => h('th', { scope: 'col', class: classes }, name)),
      dev.known && h('th', { scope: 'col' }, h('span', { class: 'unseen' }, 'Actions')))),
    h('tbody', {}, shown.map(row))),
    h('p', { class: 'foot capacity' }, capacityText()),
    h('p', { class: 'foot muted units' }, '| marks the fair share.', measured && ' Load is requests at the primary, plus one for each 16 KiB.'), added())
}

/** @param {Api['Node']} node */
function details(node) {
  const { address, zone, group, weight, primaries, note, label: is, report, amounts } = node
  const fact = (name, value) => Boolean(value) && h('div', {}, h('dt', {}, name), h('dd', {}, value))
  const load = report?.load, since = is !== 'down' && report?.started || report?.state_since
  return h('dl', { class: 'facts' },
    fact('Address', address), fact('Zone', zone), fact('Group', group), fact('Note', note), fact('Weight', weight === 100 ? '' : String(weight)),
    fact(is === 'down' ? 'Down since' : 'Up since', since && `${moment(since)} (${span(now() - Date.parse(since))})`),
    resources(node).map(([name, figure]) => fact(name, figure)),
    fact('Latency, p99', is !== 'down' && load?.p99_us && latency(load.p99_us)),
    fact('Bytes', amounts && `${bytes(amounts.bytes)}, share ${bytes(amounts.bytes_share)}`), fact('Load/s', amounts && `${short(amounts.load)}, share ${short(amounts.load_share)}`),
    fact('Sidelined copies', report?.standby_copies && `${number(report.standby_copies)} of ${number(report.joining_copies)} follow the writes`),
    fact('Primary of', primaries > 0 && count(primaries, 'partition')), fact('Disk used', load && bytes(load.bytes_on_disk)),
    fact('Disk free', load?.disk_free_bytes && bytes(load.disk_free_bytes)), fact('Disk sync, p99', load?.sync_p99_ms && latency(load.sync_p99_ms * 1000)))
}

const actions = (n, act) => h('p', { class: 'actions' },
  n.state === 'draining' ? button('Return its share…', () => act('undrain', n)) : button('Drain…', () => act('drain', n)),
  button('Set weight…', () => act('set_weight', n)), button('Remove…', () => act('remove', n)))
