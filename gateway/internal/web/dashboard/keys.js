// The Keys view: folders and keys in byte order, by how they begin. One of them can be open. A watch keeps the list current.

import { h } from './dom.js'
import { createForm, hasWork, newKey } from './edit.js'
import { call, state, watch } from './feed.js'
import { addressOf, folderRow, foldersOf, furtherFolders, path, readableBelow, readablePrefixes, textOf } from './folders.js'
import { details, idOf, load, opened, parameter } from './key.js'
import { button, focusOn, literal } from './parts.js'
import { bytes, count, nameOf } from './text.js'

const PAGE = 50
const MOST = 10_000   // keys in one answer
const CALM = 300      // ms between two readings of keys that change
const POLL = 5000     // ms between two readings without news: a watch may be refused or stalled
const WATCH_LEVEL = 4 // of the cluster

/**
 * @type {{prefix: import('./key.js').Name, separator: string, folders: import('./key.js').Name[], keys: Api['Key'][]?,
 *   next: string, error: string, open: import('./key.js').Open?, creating: import('./edit.js').Draft?}}
 */
const list = { prefix: { key: '' }, separator: '/', folders: [], keys: null, next: '', error: '', open: null, creating: null }
const rows = () => list.folders.length + (list.keys?.length ?? 0)
let separatorTyped = false

/** @type {Map<string, import('./key.js').Open>} */
const unsaved = new Map() // the keys that were closed with typed text, by idOf

// setOpen is the only way to open or close a key, so no typed text is lost.
/** @param {Api['Key']?} [k] */
function setOpen(k) {
  if (list.open && hasWork(list.open.form)) unsaved.set(idOf(list.open.key), list.open)
  list.open = k ? unsaved.get(idOf(k)) ?? opened(k) : null
  if (k) unsaved.delete(idOf(k))
}

addEventListener('beforeunload', e => {
  const startsOver = document.body.hidden
  if (!startsOver && (unsaved.size || hasWork(list.open?.form) || hasWork(list.creating))) e.preventDefault()
})

let newest = 0, reading = 0, readAt = 0, timer // answers to older requests are dropped

// read shows the first pages of the keys. It uses no cursor, because the prefix may have changed since the last answer.
/** @param {number} pages */
async function read(pages, changed) {
  clearTimeout(timer) // this reading has the typed prefix; a later one would undo "Show more"
  const number = ++newest
  const separator = list.separator && `&separator=${encodeURIComponent(list.separator)}`
  const limit = Math.min(pages * PAGE, MOST)
  reading++
  try {
    const below = readableBelow(list.prefix)
    /** @type {Partial<Api['Keys']>} */
    const page = await (below.length ? {} : call('GET', `v1/kv?${parameter('prefix', list.prefix)}${separator}&limit=${limit}`))
    const keys = page.keys ?? [], folders = [...below, ...foldersOf(page)]
    if (number === newest) Object.assign(list, { keys: withOpenKey(keys), folders, next: page.next ?? '', error: '' })
  } catch (e) {
    if (e.code === 'upgrade_first' && separator && !separatorTyped) { // the cluster cannot list folders yet
      list.separator = ''
      await read(pages, changed)
    }
    if (number === newest && e.code === 'forbidden') { // offer the prefixes that the token may read
      setOpen(null)
      Object.assign(list, { keys: [], folders: readablePrefixes().filter(p => p.key !== ''), next: '' })
    }
    if (number === newest) Object.assign(list, { keys: list.keys ?? [], error: e.message + (list.keys?.length ? ' The keys below may be old.' : '') })
  }
  reading--
  readAt = performance.now()
  changed()
}

// withOpenKey tells the open key what a new list says about it. A key that has gone keeps its row while it has a form.
/** @param {Api['Key'][]} keys */
function withOpenKey(keys) {
  const { open } = list
  if (!open) return keys
  const isOpen = k => idOf(k) === idOf(open.key), found = keys.find(isOpen)
  if (found) open.key = found
  else if (open.form) keys.splice(Math.max(0, list.keys?.findIndex(isOpen) ?? 0), 0, open.key)
  else setOpen(null)
  if (open.error) open.asked = 0
  return keys
}

const shownPages = () => Math.ceil((rows() || 1) / PAGE)
const first = changed => read(1, changed)
const more = changed => read(shownPages() + 1, changed)
const refresh = changed => read(shownPages(), changed)

// shownRange returns the query of the keys that the list covers, so that changes of other keys do not reach the page.
// A folder can have any number of busy keys. Beside folders, the page therefore watches only the open key.
function shownRange() {
  if (list.folders.length) return list.open ? parameter('key', list.open.key) : ''
  const last = list.next && list.keys?.at(-1)?.key
  return parameter('prefix', list.prefix) + (last && last.length < 1024 ? `&end=${encodeURIComponent(last)}%00` : '')
}

// follow reads the shown keys again when they change, while the view is visible.
let following = false
async function follow(changed) {
  following = true
  let range = '', stream, old = false
  do {
    if (range !== shownRange() && (state.cluster?.level?.level ?? 0) >= WATCH_LEVEL) {
      stream?.abort()
      const mine = stream = new AbortController()
      range = shownRange()
      if (range) watch(range, mine.signal, () => { old = true })
        .then(end => { if (end === 'ended') setTimeout(() => { if (stream === mine) range = '' }, 1000) })
    }
    if (!reading && (old || performance.now() - readAt > POLL)) {
      old = false
      await refresh(changed)
    }
    await new Promise(resolve => setTimeout(resolve, CALM))
  } while (!document.hidden && document.querySelector('.card.keys'))
  stream?.abort()
  following = false
}

// reveal opens a key by its name. If the list does not reach it, the name becomes the prefix.
let revealing = 0
/** @param {import('./key.js').Name} name */
async function reveal(name, { changed, point }) {
  const find = () => list.keys?.find(k => idOf(k) === idOf(name))
  revealing++
  setOpen(null)
  if (list.keys) await refresh(changed)
  if (!find()) {
    list.prefix = { key: name.key, key_base64: name.key_base64 }
    await first(changed)
  }
  setOpen(find() ?? unsaved.get(idOf(name))?.key)
  if (!list.open) list.error ||= `The key ${nameOf(name)} is not among these keys.`
  else if (list.keys) list.keys = withOpenKey(list.keys)
  revealing--
  point(list.open?.key.key ?? '')
  focusOn('tr.open button')
}

// route follows the address of this view, which may name a key or a prefix.
let shownAt = ''
/** @type {{key?: string, key_base64?: string}?} */
let named = null
/** @type {{key?: string, key_base64?: string}?} */
let entered = null
/** @param {URLSearchParams} query */
export function route(query) {
  const name = { key: query.get('key') ?? undefined, key_base64: query.get('key_base64') ?? undefined }
  shownAt = location.hash
  named = name.key || name.key_base64 ? name : null
  const prefix = { key: query.get('prefix') ?? undefined, key_base64: query.get('prefix_base64') ?? undefined }
  entered = prefix.key !== undefined || prefix.key_base64 ? prefix : null
}

// keys shows the list. changed is called when an answer has come, and point with the key that is open, or with ''.
export function keys({ changed, point }) {
  if (entered) {
    setOpen(null)
    Object.assign(list, { prefix: entered, folders: [], keys: null, next: '' })
    entered = null
    first(changed).then(() => focusOn('.keys .folders a:last-child'))
  }
  if (named) reveal(named, { changed, point })
  named = null
  if (!list.keys && !newest) {
    const [only, other] = readablePrefixes()
    if (only && !other) list.prefix = only
    first(changed)
  }
  if (list.keys && !following && !document.hidden) follow(changed)
  const { open, creating } = list
  if (open) load(open, list.prefix, changed)
  const address = open ? `#/keys?${parameter('key', open.key)}` : addressOf(list.prefix)
  // A link that the token may not open stays in the address, for a viewer who signs in.
  if (!revealing && !(list.error && !list.keys?.length) && shownAt === location.hash && location.hash !== address) history.replaceState(null, '', shownAt = address)
  const toggle = k => {
    setOpen(list.open && idOf(list.open.key) === idOf(k) ? null : k)
    point(list.open?.key.key ?? '')
  }
  /** @param {Api['Key']} k */
  const row = k => {
    const id = idOf(k), isOpen = open !== null && id === idOf(open.key)
    return [h('tr', { key: `key ${id}`, class: isOpen ? 'open' : '' },
      h('th', { scope: 'row' }, button(nameOf(k), () => toggle(k), { class: 'name', 'aria-expanded': String(isOpen) })), h('td', {}, bytes(k.bytes))),
    isOpen && h('tr', { key: `value ${id}`, class: 'more' }, h('td', { colspan: 2 }, details(open, changed, () => refresh(changed))))]
  }
  const type = change => {
    setOpen(null)
    Object.assign(list, change, { next: '' })
    clearTimeout(timer)
    timer = setTimeout(() => first(changed), 150)
  }
  const typePrefix = e => type({ prefix: { key: e.target.value } })
  const typeSeparator = e => { separatorTyped = true; type({ separator: e.target.value }) }
  const create = draft => { list.creating = draft; changed(); focusOn(draft ? '#name' : '#create') }
  return h('section', { class: 'card keys' },
    h('header', {}, h('label', { for: 'prefix' }, 'Keys that begin with'),
      h('input', { id: 'prefix', type: 'search', maxlength: 4096, value: textOf(list.prefix), oninput: typePrefix, ...literal }),
      h('label', { class: 'separator' }, 'Separator',
        h('input', { id: 'separator', maxlength: 4096, value: list.separator, oninput: typeSeparator, ...literal })),
      button('Reload', () => first(changed)), button('New key', () => create(newKey(textOf(list.prefix))), { id: 'create', class: 'main', disabled: Boolean(creating) })),
    creating && createForm(creating, { changed, close: () => create(null), done: () => { list.creating = null; reveal({ key: creating.name }, { changed, point }) } }),
    unsaved.size > 0 && h('p', { key: 'unsaved', class: 'actions' }, h('b', {}, 'Not saved:'),
      [...unsaved.values()].map(({ key }) => button(nameOf(key), () => reveal(key, { changed, point }), { class: 'name', 'aria-label': `Continue with ${nameOf(key)}` }))),
    path(list.prefix, list.separator),
    list.error && h('p', { key: 'error', class: 'error', role: 'alert' }, list.error),
    !list.keys ? h('p', { class: 'muted' }, 'Reading…') : !rows() ? !list.error && h('p', { class: 'muted' }, 'There are none.')
      : h('table', {}, h('thead', {}, h('tr', {}, h('th', { scope: 'col' }, 'Key'), h('th', { scope: 'col' }, 'Size'))), h('tbody', {},
        list.folders.map(folderRow), list.separator && list.next && furtherFolders(), list.keys.map(row))),
    list.keys && list.next && rows() < MOST && h('p', { class: 'foot' }, button(`Show more than ${count(rows(), list.folders.length ? 'row' : 'key')}`, () => more(changed))),
    list.keys && list.next && rows() >= MOST && h('p', { class: 'foot muted' }, 'Type a longer prefix to see the other keys.'))
}
