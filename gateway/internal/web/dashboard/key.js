// The open key of the Keys view: its value or its elements, and what the viewer can do with it.

import { h } from './dom.js'
import { COLLECTION, deleteForm, editForm, lineEnd, newDraft, ttlForm } from './edit.js'
import { ROWS, elements, kinds } from './elements.js'
import { call } from './feed.js'
import { reasonOf } from './outage.js'
import { button, focusOn } from './parts.js'
import { bytes, hex, moment, number } from './text.js'

const LARGE = 100_000 // bytes: a larger value is not loaded into the page

/**
 * @typedef {{value?: Api['Key'], page?: Api['Elements'], from?: number, note?: string, gone?: boolean}} Content
 * @typedef {object} Open
 * @property {Api['Key']} key     as in the newest list
 * @property {Content?} content
 * @property {number} from        the position of the first element to show
 * @property {number[]} trail     the positions of the pages before
 * @property {number} asked       the version at the last reading; 0: read again
 * @property {boolean} loading
 * @property {string} error       of the last reading
 * @property {any} form
 */

/** @typedef {{key?: string, key_base64?: string}} Name */

/** @param {Name} k */
export const idOf = k => (k.key === undefined ? `bytes ${k.key_base64}` : `text ${k.key}`) // a text key may look like the name of another one
/** @param {Name} k */
export const parameter = (name, k) => (k.key === undefined ? `${name}_base64=${k.key_base64}` : `${name}=${encodeURIComponent(k.key)}`)

/** @returns {Open} */
export const opened = key => ({ key, content: null, from: 0, trail: [], asked: 0, loading: false, error: '', form: null })

// lookUp returns a key as a list would, or nothing if it does not exist. A key is the first of those that begin with its name.
/** @param {Name} name */
export async function lookUp(name, values = false) {
  /** @type {Api['Keys']} */
  const { keys: [first] = [] } = await call('GET', `v1/kv?${parameter('prefix', name)}&values=${values}&limit=1`)
  return first && idOf(first) === idOf(name) ? first : undefined
}

// contentOf asks for elements first, because a listing with values would read a whole collection.
/** @param {Api['Key']} k @returns {Promise<Content>} */
async function contentOf(k, from) {
  /** @type {Api['Elements']} */
  const page = await call('GET', `v1/elements?${parameter('key', k)}&from=${from}&limit=${ROWS}`)
  if (page.type !== 'string') return { page, from }
  if (k.bytes > LARGE) return { note: `${bytes(k.bytes)}: too large to show here. kring get prints it.` }
  const value = await lookUp(k, true)
  return value ? { value } : { gone: true }
}

// load reads the content, unless it is current.
/** @param {Open} open */
export async function load(open, changed) {
  if (open.loading || open.asked === open.key.version) return
  Object.assign(open, { loading: true, asked: open.key.version })
  try {
    Object.assign(open, { content: await contentOf(open.key, open.from), error: '' })
  } catch (e) {
    Object.assign(open, e.code === 'not_found' ? { content: { gone: true }, error: '' } : { content: {}, error: reasonOf(e) })
  }
  open.loading = false
  changed()
}

/** @param {Api['Key']} v */
function value(v) {
  const attributes = [...Object.entries(v.meta ?? {}), ...Object.entries(v.meta_base64 ?? {}).map(([name, encoded]) => [name, `base64 ${encoded}`])]
  return [h('pre', { tabindex: 0, 'aria-label': 'Value' }, v.value ?? hex(v.value_base64)),
    attributes.length > 0 && h('dl', { class: 'facts' }, attributes.map(([name, text]) => h('div', {}, h('dt', {}, name), h('dd', {}, text)))),
    v.value !== undefined && !lineEnd(v.value) && h('p', { class: 'muted' }, 'This page cannot change a value with different line ends. kring put can.')]
}

// details shows an open key. refresh reads the list again.
/** @param {Open} open */
export function details(open, changed, refresh) {
  const { content, form } = open
  if (!content) return h('p', { class: 'muted' }, 'Reading…')
  const { value: v, page } = content, k = v ?? (page ? { ...open.key, version: page.version, expires: page.expires } : open.key)
  const show = (next, focus = 'tr.open button') => { open.form = next; changed(); focusOn(focus) }
  const done = async () => {
    open.content = null // it is old now
    show(null)
    await refresh()
    open.asked = 0
    changed()
  }
  const controls = { changed, close: () => show(null), done, reread: refresh, gone: content.gone }
  const facts = h('p', { key: 'facts', class: 'muted' }, content.gone ? 'The key no longer exists.'
    : [`version ${number(k.version)}`, page ? kinds[page.type]?.name : k.content_type, k.content_encoding, k.expires && `expires at ${moment(k.expires)}`].filter(Boolean).join(', '))
  if (form?.view === editForm) return [facts, editForm(form, controls)]
  const move = (from, trail) => { Object.assign(open, { from, trail, asked: 0 }); changed() }
  return [facts, open.error && h('p', { key: 'error', class: 'error', role: 'alert' }, open.error), content.note && h('p', { class: 'muted' }, content.note),
    v && value(v), page && elements(page, content.from ?? 0, open.trail, move),
    !content.gone && (form ? form.view(form, controls) : h('p', { key: 'actions', class: 'actions' },
      v && !v.content_type?.startsWith(COLLECTION) && button('Change', () => show({ view: editForm, ...newDraft(v) }, '#draft, #type'), { key: 'change' }),
      button('Set TTL…', () => show({ view: ttlForm, base: k, ttl: '' }, '#ttl'), { key: 'ttl' }),
      button('Delete…', () => show({ view: deleteForm, base: k, total: page?.total }, '#cancel'), { key: 'delete' })))]
}
