// The Keys view: keys in byte order, by how they begin, and the value of the one that is open. A value that is text can be changed.
// A watch keeps both current.

import { h } from './dom.js'
import { call, state, watch } from './feed.js'
import { button } from './parts.js'
import { bytes, count, moment, number } from './text.js'

const PAGE = 50
const LARGE = 100_000 // bytes: a larger value is not loaded into the page
const CALM = 300      // ms between two readings of keys that change
const WATCH_LEVEL = 4 // of the cluster
const HEX = 512       // bytes of a value that is not text
const COLLECTION = 'application/vnd.kring.' // begins the content types of Redis's hashes, sets, sorted sets and lists

const list = { prefix: '', keys: null, next: '', error: '', open: '', value: null, draft: null }
const nameOf = k => k.key ?? `base64 ${k.key_base64}`
const idOf = k => (k.key === undefined ? `bytes ${k.key_base64}` : `text ${k.key}`) // a text key may look like the name of another one
const from = k => (k.key === undefined ? `start_base64=${k.key_base64}` : `start=${encodeURIComponent(k.key)}`)
const binary = text => atob(text.replaceAll('-', '+').replaceAll('_', '/'))
const keysPath = query => `v1/kv?prefix=${encodeURIComponent(list.prefix)}&${query}`

let newest = 0, reading = 0, timer // answers to older requests are dropped
async function read(path, take, changed) {
  const number = ++newest
  reading++
  try {
    const answer = await call('GET', path)
    if (number !== newest) return
    take(answer)
    list.error = ''
  } catch (e) {
    if (number !== newest) return
    list.keys ??= []
    list.error = e.message
  } finally {
    reading--
  }
  changed()
}

const first = changed => read(keysPath(`limit=${PAGE}`), ({ keys, next = '' }) => Object.assign(list, { keys, next }), changed)
const more = changed => read(keysPath(`limit=${PAGE}&cursor=${list.next}`),
  ({ keys, next = '' }) => Object.assign(list, { keys: [...list.keys, ...keys], next }), changed)

function open(k, changed) {
  Object.assign(list, { open: idOf(k), value: null, draft: null })
  if (k.bytes <= LARGE) read(valuePath(k), answer => { list.value = valueIn(answer, k) }, changed)
}

const valuePath = k => keysPath(`values=true&limit=1&${from(k)}`)
const valueIn = ({ keys: [found] }, k) => (found && idOf(found) === idOf(k) ? found : { gone: true })

// shownRange returns the query of the keys that the list covers, so that changes of other keys do not reach the page.
function shownRange() {
  const last = list.next && list.keys.at(-1)
  return `prefix=${encodeURIComponent(list.prefix)}` + (last?.key?.length < 1024 ? `&end=${encodeURIComponent(last.key)}%00` : '')
}

// follow watches the shown keys while the view is visible. A change makes it read them again, but not under a draft.
let following = false
async function follow(changed) {
  following = true
  let range = '', stream, old = false
  do {
    if (range !== shownRange()) {
      stream?.abort()
      const mine = stream = new AbortController()
      watch(range = shownRange(), mine.signal, () => { old = true })
        .then(end => { if (end === 'ended') setTimeout(() => { if (stream === mine) range = '' }, 1000) })
    }
    if (old && !list.draft && !reading) {
      old = false
      if (!await refresh(changed)) old = true
    }
    await new Promise(resolve => setTimeout(resolve, CALM))
  } while (!document.hidden && document.querySelector('.card.keys'))
  stream.abort()
  following = false
}

// refresh reads the shown keys and the open value again. It returns false if that failed, or if the user has acted meanwhile.
async function refresh(changed) {
  const { prefix, open } = list, number = newest
  try {
    const { keys, next = '' } = await call('GET', keysPath(`limit=${Math.min(Math.ceil(list.keys.length / PAGE) * PAGE || PAGE, 10_000)}`))
    const k = keys.find(k => idOf(k) === open)
    const value = k && k.bytes <= LARGE && k.version !== list.value?.version ? valueIn(await call('GET', valuePath(k)), k) : list.value
    if (number !== newest || prefix !== list.prefix || open !== list.open || list.draft) return false
    Object.assign(list, { keys, next, value })
  } catch {
    return false // the page says elsewhere that the gateway or the cluster is in trouble
  }
  changed()
  return true
}

function hex(text) {
  const all = binary(text), shown = all.slice(0, HEX)
  return Array.from(shown, c => c.charCodeAt(0).toString(16).padStart(2, '0')).join(' ') + (all.length > HEX ? ' …' : '')
}

// lineEnd returns the line end that all lines of a text have, or '' if they differ. A text area turns each into a line feed.
const lineEnd = text => (!text.includes('\r') ? '\n' : /[\r\n]/.test(text.replaceAll('\r\n', '')) ? '' : '\r\n')

// focus waits until the page is drawn.
const focus = selector => requestAnimationFrame(() => requestAnimationFrame(() => document.querySelector(selector)?.focus()))

function edit(draft, changed) {
  list.draft = draft
  changed()
  focus(draft ? '#draft' : 'tr.open button')
}

// save stores the draft with the attributes and the line ends that the value had, unless the key has changed since it was read.
async function save(k, changed) {
  const { draft, value } = list, text = draft.text.replaceAll('\n', lineEnd(value.value))
  draft.busy = true
  changed()
  try {
    const { error, code, version } = await call('POST', 'v1/batch', { ...value, value: text, if_version: value.version })
    if (error) throw new Error(code === 'precondition_failed' ? 'Nothing was saved: the key has changed since you opened it. Close and open it to see its value.' : error)
    k.bytes = new TextEncoder().encode(text).length
    if (list.draft !== draft) return changed()
    list.value = { ...value, value: text, version }
    edit(null, changed)
  } catch (e) {
    Object.assign(draft, { busy: false, error: e.message })
    changed()
  }
}

// startEdit does nothing if another key has been opened since the button was drawn.
const startEdit = (v, changed) => { if (list.value === v) edit({ text: v.value.replaceAll('\r\n', '\n') }, changed) }

const editor = (k, draft, changed) => [
  h('textarea', { id: 'draft', rows: 8, 'aria-label': 'New value', spellcheck: 'false', value: draft.text, oninput: e => { draft.text = e.target.value } }),
  draft.error && h('p', { class: 'error', role: 'alert' }, draft.error),
  h('p', { class: 'actions' }, button('Cancel', () => edit(null, changed)), button('Save', () => save(k, changed), { class: 'main', disabled: draft.busy }))]

function value(k, changed) {
  const v = list.value
  if (k.bytes > LARGE) return h('p', { class: 'muted' }, `${bytes(k.bytes)}: too large to show here. kring get prints it.`)
  if (!v) return h('p', { class: 'muted' }, 'Reading…')
  if (v.gone) return h('p', { class: 'muted' }, 'The key no longer exists.')
  return [h('p', { class: 'muted' }, [`version ${number(v.version)}`, v.content_type, v.expires && `expires at ${moment(v.expires)}`].filter(Boolean).join(', ')),
    list.draft ? editor(k, list.draft, changed) : [h('pre', { tabindex: 0, 'aria-label': 'Value' }, v.value ?? hex(v.value_base64)),
      v.content_type?.startsWith(COLLECTION) ? h('p', { class: 'muted' }, 'This is a Redis collection in its stored form. Change it with a Redis client.')
      : v.value !== undefined && (lineEnd(v.value) ? h('p', { class: 'actions' }, button('Change', () => startEdit(v, changed)))
        : h('p', { class: 'muted' }, 'This page cannot change a value with different line ends. kring put can.'))]]
}

// keys shows the list. changed is called when an answer has come, and point with the key that is open, or with ''.
export function keys({ changed, point }) {
  if (!list.keys && !newest) first(changed)
  if (list.keys && !following && !document.hidden && state.cluster?.level?.level >= WATCH_LEVEL) follow(changed)
  const toggle = k => {
    if (list.open === idOf(k)) Object.assign(list, { open: '', value: null, draft: null })
    else open(k, changed)
    point(list.open ? k.key ?? '' : '')
  }
  const row = k => {
    const name = nameOf(k), id = idOf(k), opened = id === list.open
    return [h('tr', { key: `key ${id}`, class: opened ? 'open' : '' },
      h('th', { scope: 'row' }, button(name, () => toggle(k), { class: 'name', 'aria-expanded': String(opened) })), h('td', {}, bytes(k.bytes))),
    opened && h('tr', { key: `value ${id}`, class: 'more' }, h('td', { colspan: 2 }, value(k, changed)))]
  }
  const type = e => {
    Object.assign(list, { prefix: e.target.value, open: '', value: null, draft: null })
    clearTimeout(timer)
    timer = setTimeout(() => first(changed), 150)
  }
  return h('section', { class: 'card keys' },
    h('header', {}, h('label', { for: 'prefix' }, 'Keys that begin with'),
      h('input', { id: 'prefix', type: 'search', maxlength: 4096, value: list.prefix, oninput: type, spellcheck: 'false', autocomplete: 'off', autocapitalize: 'off' }),
      button('Reload', () => first(changed))),
    list.error && h('p', { class: 'error', role: 'alert' }, list.error),
    !list.keys ? h('p', { class: 'muted' }, 'Reading…') : !list.keys.length ? !list.error && h('p', { class: 'muted' }, 'There are none.')
      : h('table', {}, h('thead', {}, h('tr', {}, h('th', { scope: 'col' }, 'Key'), h('th', { scope: 'col' }, 'Size'))), h('tbody', {}, list.keys.map(row))),
    list.next && h('p', { class: 'foot' }, button(`Show more than ${count(list.keys.length, 'key')}`, () => more(changed))))
}
