// The forms that create, change and delete a key. Each write has the condition that the key is as the viewer has seen it.

import { h } from './dom.js'
import { call, randomID } from './feed.js'
import { lookUp } from './key.js'
import { reasonOf } from './outage.js'
import { button, literal } from './parts.js'
import { count } from './text.js'

export const COLLECTION = 'application/vnd.kring.' // begins the content types of Redis's collections
const CHANGED = 'the key has changed since you opened it.'

/**
 * @typedef {{name: string, text: string, base64?: string, stored?: string}} Attribute  stored is the name that it had
 * @typedef {{typed: string, line: Api['BatchLine'], key: string}} Request  typed is the form's line as JSON; key is the Idempotency-Key
 * @typedef {{busy?: boolean, error?: string, conflict?: boolean, pending?: Request[]}} Progress  while it is busy, a form takes no
 *   input. pending has its requests with an unknown outcome, oldest first
 * @typedef {Progress & {name: string, text: string | undefined, type: string, ttl: string, attributes: Attribute[]}} Draft
 */

// lineEnd returns the line end that all lines of a text have, or '' if they differ. A text area turns each into a line feed.
export const lineEnd = text => (!text.includes('\r') ? '\n' : /[\r\n]/.test(text.replaceAll('\r\n', '')) ? '' : '\r\n')

/** @returns {Draft} */
export const newKey = name => ({ name, text: '', type: '', ttl: '', attributes: [] })

// newDraft has no text if a text area would damage the value.
/** @param {Api['Key']} base @returns {Draft & {base: Api['Key']}} */
export const newDraft = base => ({
  ...newKey(''), base, type: base.content_type ?? '',
  text: base.value !== undefined && lineEnd(base.value) ? base.value.replaceAll('\r\n', '\n') : undefined,
  attributes: [...Object.entries(base.meta ?? {}).map(([name, text]) => ({ name, text, stored: name })),
    ...Object.entries(base.meta_base64 ?? {}).map(([name, base64]) => ({ name, text: '', base64, stored: name }))],
})

// hasWork reports whether a form has a value or attributes that the viewer has typed and not saved.
export function hasWork(form) {
  const typed = ({ text, type, attributes }) => JSON.stringify([text, type, attributes])
  return Boolean(form?.attributes) && typed(form) !== typed(form.base ? newDraft(form.base) : newKey(''))
}

// attributesOf returns the content type and the attributes of a draft, as fields of a line.
/** @param {Draft} draft @returns {Api['BatchLine']} */
function attributesOf({ type, attributes }) {
  if (type.trim().startsWith(COLLECTION)) throw new Error('This content type belongs to Redis’s collections. Create them with a Redis client.')
  const given = attributes.filter(a => a.name || a.text || a.base64)
  if (given.some(a => a.name !== a.stored && !/^[\w!#$%&'*+.^`|~-]+$/.test(a.name))) throw new Error('Give each attribute a name of letters, digits and hyphens, such as owner.')
  if (new Set(given.map(a => a.name.toLowerCase())).size < given.length) throw new Error('Two attributes have the same name. Remove one of them.')
  return { content_type: type, meta: Object.fromEntries(given.filter(a => !a.base64).map(a => [a.name, a.text])),
    meta_base64: Object.fromEntries(given.flatMap(a => (a.base64 ? [[a.name, a.base64]] : []))) }
}

/** @param {Api['BatchLine'] | Api['Key']} k */
const contentOf = k => JSON.stringify([k.value ?? k.value_base64, k.content_type || '',
  ...[k.meta, k.meta_base64].map(meta => Object.entries(meta ?? {}).map(([name, text]) => [name.toLowerCase(), text]).sort())])

// requestFor returns the request for a line. If it repeats the last pending one, the same Idempotency-Key fetches that one's answer.
// If the viewer has edited the value further, and the stored one is that of a pending request, the line builds on that version.
/** @param {Api['BatchLine']} line @param {Request[]} pending @returns {Promise<Request>} */
async function requestFor(line, pending) {
  const typed = JSON.stringify(line), last = pending.at(-1)
  if (last?.typed === typed) return last
  const edits = pending.filter(r => !r.line.op && r.line.if_version)
  const stored = line.if_version && edits.length ? await lookUp(line, true) : undefined
  const isOwn = stored && edits.some(r => contentOf(r.line) === contentOf(stored))
  return { typed, line: isOwn ? { ...line, if_version: stored.version } : line, key: randomID() }
}

// write sends the line that makeLine returns. conflict is the error if its condition fails. The key is then read again, because it
// may also have gone.
/** @param {Progress} form @param {() => Api['BatchLine']} makeLine */
async function write(form, controls, conflict, makeLine) {
  const { changed, done, reread } = controls, pending = form.pending ??= []
  if (form.busy) return
  Object.assign(form, { busy: true, error: '' })
  changed()
  let request
  try {
    request = await requestFor(makeLine(), pending)
    /** @type {Api['BatchAnswer']} */
    const { error, code, outcome } = await call('POST', 'v1/batch', request.line, { 'Idempotency-Key': request.key })
    form.conflict ||= code === 'precondition_failed'
    if (code === 'precondition_failed' || code === 'not_found') await reread?.()
    if (error) throw Object.assign(new Error(error), { code, outcome })
  } catch (e) {
    if (request && e.outcome === 'unknown' && request !== pending.at(-1)) pending.push(request)
    const isConflict = e.code === 'precondition_failed'
    form.busy = false
    form.error = !pending.length ? isConflict ? conflict : reasonOf(e)
      : isConflict ? 'This request was refused, because the key has changed. Your earlier request may have made that change.'
      : `${reasonOf(e)} The change may have been made. It is safe to try again.`
    return changed()
  }
  done()
}

/** @param {Api['Key']} k */
const target = k => ({ key: k.key, key_base64: k.key_base64 })

// unlessChanged is the condition of a form that offers to write anyway after a conflict: a busy key would refuse every try.
/** @param {Progress & {base: Api['Key']}} form */
const unlessChanged = (form, anyway) => ({ ...target(form.base), if_version: anyway ? undefined : form.base.version })

const input = (holder, name, props) => h('input', { value: holder[name], oninput: e => { holder[name] = e.target.value }, ...literal, ...props })
const field = (label, control) => h('label', { key: label, class: 'field' }, h('span', {}, label), control)
const ttlField = (draft, id) => field('TTL', input(draft, 'ttl', { id, placeholder: 'optional: 90s, 1h30m, 7d' }))

// frozen returns descriptions whose controls take no input. A field is read-only rather than disabled, so that it keeps the
// keyboard: otherwise typed digits would change the view.
const frozen = part => (Array.isArray(part) ? part.map(frozen) : !part?.tag ? part : { ...part, children: frozen(part.children),
  props: { ...part.props, ...{ button: { disabled: true }, input: { readonly: true }, textarea: { readonly: true } }[part.tag] } })

// frame shows no error about an earlier version of a key that has gone.
function frame(key, form, { close, gone }, fields, ...buttons) {
  const error = gone && form.error?.includes(CHANGED) ? 'Nothing was saved: the key no longer exists.' : form.error
  const all = h('div', { key, class: 'edit', 'aria-busy': String(Boolean(form.busy)) }, fields,
    error && h('p', { key: 'error', class: 'error', role: 'alert' }, error),
    h('p', { key: 'actions', class: 'actions' }, button('Cancel', close, { id: key === 'delete' && 'cancel' }), buttons))
  return form.busy ? frozen(all) : all
}

/** @param {Draft} draft */
function valueFields(draft, id, changed) {
  const set = attributes => { draft.attributes = attributes; changed() }
  return [
    draft.text === undefined ? h('p', { class: 'muted' }, 'The value stays as it is. kring put can change it.')
      : field('Value', h('textarea', { id: id.value, rows: 6, ...literal, value: draft.text, oninput: e => { draft.text = e.target.value } })),
    field('Content type', input(draft, 'type', { id: id.type })),
    draft.attributes.map((a, i) => h('p', { key: `attribute ${i}`, class: 'attribute' },
      input(a, 'name', { placeholder: 'name', 'aria-label': `Name of attribute ${i + 1}` }),
      a.base64 ? h('span', { class: 'muted' }, `base64 ${a.base64}`) : input(a, 'text', { placeholder: 'value', 'aria-label': `Value of attribute ${i + 1}` }),
      button('Remove', () => set(draft.attributes.filter(other => other !== a)), { 'aria-label': `Remove attribute ${i + 1}` }))),
    h('p', { key: 'add' }, button('Add an attribute', () => set([...draft.attributes, { name: '', text: '' }]), { class: 'small' }))]
}

/** @param {Draft} draft */
export function createForm(draft, controls) {
  const create = () => write(draft, controls, 'Nothing was saved: this key exists. Choose another name, or open the key to change it.',
    () => ({ key: draft.name, value: draft.text, ...attributesOf(draft), ttl: draft.ttl.trim() || undefined, if_absent: true }))
  return frame('create', draft, controls, [field('Key', input(draft, 'name', { id: 'name' })), valueFields(draft, { value: 'new-value', type: 'new-type' }, controls.changed),
    ttlField(draft, 'new-ttl')],
  button('Create', create, { class: 'main' }))
}

// editForm writes the whole key again, so it repeats all that the viewer has not changed. Without the TTL none, a permanent key
// would get the default TTL of its prefix. A key that has gone can be created again, with the TTL that the viewer gives it.
/** @param {Draft & {base: Api['Key']}} draft */
export function editForm(draft, controls) {
  const { base } = draft, { gone } = controls
  const content = () => ({
    ...target(base), ...attributesOf(draft), content_encoding: base.content_encoding,
    value: draft.text?.replaceAll('\n', lineEnd(base.value)) ?? base.value, value_base64: base.value_base64,
  })
  const save = () => write(draft, controls, `Nothing was saved: ${CHANGED} Copy your text, and press Cancel to see the new value.`,
    () => ({ ...content(), if_version: base.version, expires: base.expires, ttl: base.expires ? undefined : 'none' }))
  const create = () => write(draft, controls, 'Nothing was saved: another client has created the key. Copy your text, and press Cancel to see its value.',
    () => ({ ...content(), if_absent: true, ttl: draft.ttl.trim() || undefined }))
  return frame('edit', draft, controls, [valueFields(draft, { value: 'draft', type: 'type' }, controls.changed), gone && ttlField(draft, 'draft-ttl')],
    gone ? button('Create it again', create, { key: 'create', class: 'main' }) : button('Save', save, { key: 'save', class: 'main' }))
}

/** @param {Progress & {base: Api['Key'], ttl: string}} form */
export function ttlForm(form, controls) {
  const { conflict } = form, anyway = conflict ? ' anyway' : ''
  const touch = ttl => write(form, controls, `The TTL was not changed: ${CHANGED}`, () => ({ op: 'touch', ...unlessChanged(form, conflict), ttl }))
  const set = () => touch(form.ttl.trim())
  return frame('ttl', form, controls,
    field('Expires in', input(form, 'ttl', { id: 'ttl', placeholder: '90s, 1h30m, 7d', onkeydown: e => { if (e.key === 'Enter' && !conflict) set() } })),
    form.base.expires && button(`Remove TTL${anyway}`, () => touch('none'), { key: `remove${anyway}` }),
    button(`Set TTL${anyway}`, set, { key: `set${anyway}`, class: 'main' }))
}

/** @param {Progress & {base: Api['Key'], total?: number}} form */
export function deleteForm(form, controls) {
  const { conflict, total } = form
  const remove = () => write(form, controls, `Nothing was deleted: ${CHANGED}`, () => ({ op: 'delete', ...unlessChanged(form, conflict) }))
  return frame('delete', form, controls, h('p', {}, h('b', {}, `Delete this key${total ? ` and its ${count(total, 'element')}` : ''}?`), ' You cannot undo this.'),
    button(conflict ? 'Delete anyway' : 'Delete', remove, { key: String(conflict), class: 'main danger' }))
}
