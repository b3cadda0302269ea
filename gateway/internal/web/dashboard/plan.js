// A change of one node, first as a dry run: what moves, and what each node holds before and after.

import { running } from './account.js'
import { h } from './dom.js'
import { call, randomID, state } from './feed.js'
import { orderFailure } from './outage.js'
import { button, dot } from './parts.js'
import { bytes, count, number, span } from './text.js'

const kinds = {
  drain: { title: n => `Drain ${n}`, text: n => `All copies leave ${n}. It remains a member, and you can undo this.` },
  undrain: { title: n => `Return its share to ${n}`, text: n => `${n} receives copies again.` },
  remove: { title: n => `Remove ${n}`, text: n => `${n} is drained and then removed permanently.` },
  set_weight: { title: n => `Set the weight of ${n}`, text: () => '100 is the normal share, 200 is twice as much.' },
}

const RENEW = 5000 // ms between two dry runs while the members stay the same: load and moves change the figures too
const MAX_WEIGHT = 10_000

/**
 * @typedef {object} Form
 * @property {string} kind
 * @property {string} node
 * @property {string} weight   as typed
 * @property {string} key      the Idempotency-Key, by which a repeated request starts no second operation
 * @property {number?} pending a request has an unknown outcome, and its operation would have a higher ID than this
 * @property {boolean} force   the viewer accepts an overload
 * @property {Api['Plan']?} plan
 * @property {string} error    of the dry run
 * @property {string} asked    the basis of the newest dry run
 * @property {string} basis    that of plan and error
 * @property {number} due      performance.now() of the next dry run
 * @property {boolean} busy    it is being confirmed
 * @property {string} failure  why the last confirmation has not started the operation
 */

/** @returns {Form} */
export const newPlan = (kind, { node, weight }) => ({ kind, node, weight: String(weight), key: randomID(), pending: null, force: false, plan: null, error: '', asked: '', basis: '', due: 0, busy: false, failure: '' })

/** @param {Form} form */
const body = form => ({ kind: form.kind, node: form.node, ...(form.kind === 'set_weight' && { weight: Number(form.weight) }) })

// The API takes a weight of 0 for a reset, and an empty field would be 0.
/** @param {Form} form */
const inputError = ({ kind, weight }) => (kind !== 'set_weight' || Number.isInteger(+weight) && +weight >= 1 && +weight <= MAX_WEIGHT ? ''
  : `Give a whole number from 1 to ${number(MAX_WEIGHT)}.`)

// basisOf returns all that makes a dry run worthless when it changes.
/** @param {Form} form */
const basisOf = form => JSON.stringify([form.weight, state.cluster?.settings, state.members?.nodes.map(n => [n.node, n.state, n.label, n.weight, n.zone]),
  running(state).map(c => [c.ids, c.state])])

// preview gets a dry run, and keeps it unless a newer one was requested. A slow one is renewed less often, unless it returned no plan.
/** @param {Form} form */
async function preview(form) {
  const basis = basisOf(form), began = performance.now()
  Object.assign(form, { asked: basis, due: Infinity })
  const result = await call('POST', 'v1/operations?dry_run=true', body(form))
    .then(plan => ({ plan, error: '' }), e => ({ plan: e.plan ?? null, error: e.message }))
  const ended = performance.now()
  if (form.asked === basis) Object.assign(form, result, { basis, due: ended + Math.max(RENEW, result.plan ? 10 * (ended - began) : 0) })
}

// surprises reports whether a plan differs from the one that the viewer has seen, by more than estimates do, or by a new warning.
/** @param {Api['Plan']} seen @param {Api['Plan']} plan */
function surprises(seen, plan) {
  const nodes = p => p.nodes.map(n => n.node), names = new Set(nodes(plan))
  // Among equally busy nodes, each dry run may name another one, with other figures.
  const gist = warning => warning.split(' ').filter(word => !names.has(word)).join(' ').replace(/[\d.,]+/g, '')
  const known = new Set(seen.verdict?.warnings.map(gist))
  return String(nodes(seen)) !== String(nodes(plan)) || Math.abs(plan.copies - seen.copies) > seen.copies / 10 ||
    Boolean(plan.verdict?.warnings.some(warning => !known.has(gist(warning))))
}

// start asks again while the outcome is unknown. Confirming again would fail: once the operation runs, its dry run is refused.
// A retry that fails does not show that the first request has failed too, so the first error stays.
/** @param {Form} form @returns {Promise<unknown>} */
const start = (form, retries = 2) => call('POST', `v1/operations${form.force ? '?force=true' : ''}`, body(form), { 'Idempotency-Key': form.key })
  .catch(e => (e.code === 'outcome_unknown' && retries > 0 ? start(form, retries - 1).catch(() => Promise.reject(e)) : Promise.reject(e)))

// hasStarted reports whether the operation of a request with an unknown outcome is among these.
/** @param {Form} form @param {Api['Operation'][]?} operations */
const hasStarted = (form, operations) => Boolean(operations?.some(o => form.pending !== null && (o.id ?? 0) > form.pending
  && Object.entries(body(form)).every(([name, value]) => o[name] === value)))

// begin starts the operation if its preview still holds, and reports whether it has. The page learns of changes a second late.
// After an unknown outcome, it first asks what became of that request, because the preview of a running operation is another.
/** @param {Form} form */
export async function begin(form) {
  const seen = form.plan, isRepeat = form.pending !== null, stopped = isRepeat ? 'The request was not repeated' : 'Nothing was started'
  // The IDs of operations and the versions of the partition map are positions in the same log.
  const newestID = state.operations ? Math.max(0, ...state.operations.map(o => o.id ?? 0)) : state.table?.version ?? 0
  Object.assign(form, { busy: true, failure: '' })
  try {
    if (isRepeat && (hasStarted(form, state.operations) || hasStarted(form, (await call('GET', 'v1/operations')).operations))) return true
    await preview(form)
    if (form.error || !form.plan || !seen) throw new Error(`${stopped}.`)
    if (surprises(seen, form.plan)) throw new Error(`${stopped}: the cluster has changed. Check the new preview, and confirm again.`)
    await start(form)
    return true
  } catch (e) {
    if (e.outcome === 'unknown') form.pending ??= newestID
    form.failure = orderFailure({ code: e.code, message: e.message, outcome: form.pending === null ? 'none' : 'unknown' })
    return false
  } finally {
    form.busy = false
  }
}

const resources = { cpu_percent: 'CPU', disk_percent: 'Disk time', space_percent: 'Space' }

// utilizationTable shows how full each node is now and after the change.
/** @param {Api['Plan']} plan */
function utilizationTable({ utilization = [] }) {
  const cell = percent => h('td', { class: percent >= 100 && 'down' }, percent === undefined ? '?' : `${number(percent)}%`)
  return utilization.length > 0 && h('table', { key: 'utilization', class: 'utilization', 'aria-label': 'Load and space' },
    h('thead', {}, h('tr', {}, ['Node', ...Object.values(resources).flatMap(name => [name, 'after'])].map(name => h('th', { scope: 'col' }, name)))),
    h('tbody', {}, utilization.map(n => h('tr', { key: n.node }, h('th', { scope: 'row' }, dot(n.node), n.node),
      Object.keys(resources).map(field => [cell(n.before?.[field]), cell(n.after?.[field])])))))
}

/** @param {Api['Plan']} plan */
const figures = plan => [
  h('p', { key: 'lead', class: 'lead' }, plan.copies ? [h('b', {}, count(plan.copies, 'copy', 'copies')), ` will move, about ${bytes(plan.bytes)}`,
    (plan.duration_ms ?? 0) > 2000 && ` in roughly ${span(plan.duration_ms)}`, '.'] : plan.verdict?.finishes === false ? 'No copies can move.' : 'No copies will move.'),
  plan.notes.length > 0 && h('ul', { key: 'notes', class: 'muted remarks', 'aria-label': 'Notes' }, plan.notes.map(note => h('li', {}, note))),
  h('table', { key: 'nodes' }, h('thead', {}, h('tr', {}, ['Node', 'Copies now', 'after', 'Primary of', 'after'].map((name, i) => h('th', { key: i, scope: 'col' }, name)))),
    h('tbody', {}, plan.nodes.map(n => h('tr', { key: n.node }, h('th', { scope: 'row' }, dot(n.node), n.node),
      h('td', {}, number(n.copies_before)), h('td', { class: n.copies_after > n.copies_before ? 'up' : n.copies_after < n.copies_before ? 'down' : '' }, number(n.copies_after)),
      h('td', {}, number(n.primaries_before)), h('td', {}, number(n.primaries_after)))))),
  utilizationTable(plan),
  // Warnings stand next to the button, where a long table cannot push them out of sight.
  plan.verdict?.warnings.map((warning, i) => h('p', { key: `warning ${i}`, class: 'error warning' }, h('b', {}, 'Warning: '), warning))]

// planForm shows a form, and keeps its preview current. changed is called when the form has changed.
/** @param {Form} form */
export function planForm(form, { changed, close, confirm }) {
  if (!form.busy && hasStarted(form, state.operations)) confirm()
  const { title, text } = kinds[form.kind], { busy } = form, invalid = inputError(form), basis = basisOf(form)
  const isPending = form.pending !== null, isFixed = busy || isPending // the form stays as it was confirmed
  if (!invalid && !isFixed && (form.asked !== basis || performance.now() > form.due)) preview(form).then(changed)
  const isCurrent = !invalid && form.basis === basis, plan = isCurrent || isFixed ? form.plan : null, error = invalid || (isCurrent || isPending) && form.error
  const isRefused = !plan || Boolean(error || plan.overload && !form.force)
  const typeWeight = e => { Object.assign(form, { weight: e.target.value, key: randomID(), failure: '' }); changed() }
  return h('section', { class: 'card form', 'aria-labelledby': 'form' },
    h('header', {}, h('h2', { id: 'form', tabindex: -1 }, title(form.node)), button('Close', close, { class: 'quiet', disabled: busy })),
    h('p', { key: 'text' }, text(form.node)),
    form.kind === 'set_weight' && h('p', { key: 'fields', class: 'fields' }, h('label', {}, 'Weight ',
      h('input', { type: 'number', min: 1, max: MAX_WEIGHT, value: form.weight, readonly: isFixed, oninput: typeWeight }))),
    plan ? figures(plan) : !error && h('p', { key: 'waiting', class: 'muted' }, 'Calculating what moves'),
    error && h('p', { key: 'error', class: 'error', role: 'alert' }, plan && h('b', {}, 'The change cannot finish: '), error),
    plan?.overload && !error && h('p', { key: 'force' }, h('label', {},
      h('input', { type: 'checkbox', checked: form.force, disabled: busy, onchange: e => { form.force = e.target.checked; changed() } }), ' Start it despite the overload')),
    form.failure && h('p', { key: 'failure', class: 'error', role: 'alert' }, form.failure,
      isPending && ' If you confirm again, the page first checks that.'),
    h('p', { key: 'actions', class: 'actions' }, button('Cancel', close, { disabled: busy }),
      button(title(form.node), confirm, { class: form.kind === 'remove' ? 'main danger' : 'main', disabled: busy || isRefused && !isPending })))
}
