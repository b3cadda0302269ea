// A change of one node, first as a dry run: what moves, and what each node holds before and after.

import { h } from './dom.js'
import { call } from './feed.js'
import { button, dot } from './parts.js'
import { bytes, count, number, span } from './text.js'

const kinds = {
  drain: { title: n => `Drain ${n}`, text: n => `All copies leave ${n}. It remains a member, and you can undo this.` },
  undrain: { title: n => `Return its share to ${n}`, text: n => `${n} receives copies again.` },
  remove: { title: n => `Remove ${n}`, text: n => `${n} is drained and then removed permanently. The cluster refuses its data directory from then on.` },
  set_weight: { title: n => `Set the weight of ${n}`, text: () => '100 is the normal share, 200 is twice as much.' },
}

// A lost answer does not start an operation twice: the same form sends the same key.
const newKey = () => [...crypto.getRandomValues(new Uint8Array(16))].map(b => b.toString(16).padStart(2, '0')).join('')

export const newPlan = (kind, { node, weight }) => ({ kind, node, weight, key: newKey() })

const body = form => ({ kind: form.kind, node: form.node, ...(form.kind === 'set_weight' && { weight: Number(form.weight) }) })

// ask gets the dry run, and update shows it if it still belongs to the form.
export async function ask(form, update) {
  try { update({ plan: await call('POST', 'v1/operations?dry_run=true', body(form)), error: '' }) } catch (e) { update({ plan: null, error: e.message }) }
}

export const begin = form => call('POST', 'v1/operations', body(form), { 'Idempotency-Key': form.key })

export function planForm(form, { change, close, confirm }) {
  const { title, text } = kinds[form.kind]
  /** @type {Api['Plan']?} */
  const plan = form.plan
  return h('section', { class: 'card form', 'aria-labelledby': 'form' },
    h('header', {}, h('h2', { id: 'form', tabindex: -1 }, title(form.node)), button('Close', close, { class: 'quiet' })),
    h('p', {}, text(form.node)),
    form.kind === 'set_weight' && h('p', { class: 'fields' }, h('label', {}, 'Weight ',
      h('input', { type: 'number', min: 1, max: 10000, value: String(form.weight), oninput: e => change({ weight: e.target.value }) }))),
    form.error ? h('p', { class: 'error', role: 'alert' }, form.error) : !plan ? h('p', { class: 'muted' }, 'Calculating what moves') : [
      h('p', { class: 'lead' }, plan.copies ? [h('b', {}, count(plan.copies, 'copy', 'copies')), ` will move, about ${bytes(plan.bytes)}`, (plan.duration_ms ?? 0) > 2000 && ` in roughly ${span(plan.duration_ms)}`, '.'] : 'No copies will move.'),
      h('table', {}, h('thead', {}, h('tr', {}, ['Node', 'Copies now', 'after', 'Primary of', 'after'].map((name, i) => h('th', { key: i, scope: 'col' }, name)))),
        h('tbody', {}, plan.nodes.map(n => h('tr', { key: n.node }, h('th', { scope: 'row' }, dot(n.node), n.node),
          h('td', {}, number(n.copies_before)), h('td', { class: Math.sign(n.copies_after - n.copies_before) > 0 ? 'up' : n.copies_after < n.copies_before ? 'down' : '' }, number(n.copies_after)),
          h('td', {}, number(n.primaries_before)), h('td', {}, number(n.primaries_after)))))),
      h('p', { class: 'muted' }, 'Reads and writes continue.')],
    h('p', { class: 'actions' }, button('Cancel', close), button(title(form.node), confirm, { class: form.kind === 'remove' ? 'main danger' : 'main', disabled: !plan || form.busy })))
}
