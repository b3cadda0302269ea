// The Keys view: folders and keys in byte order, by how they begin. One of them can be open. A watch keeps the list current.

import { h } from './dom.js'
import { createForm, hasWork, newKey } from './edit.js'
import { call, state, watch } from './feed.js'
import { addressOf, folderOf, folderRow, foldersOf, furtherFolders, path, readableBelow, readablePrefixes, textOf } from './folders.js'
import { details, idOf, load, lookUp, opened, parameter } from './key.js'
import { reasonOf } from './outage.js'
import { button, focusOn, literal } from './parts.js'
import { bytes, count, nameOf } from './text.js'

const PAGE = 50
const MOST = 10_000   // rows
const CALM = 300      // ms between two readings of keys that change
const POLL = 5000     // ms between two readings without news: a watch may be refused or stalled
const WATCH_LEVEL = 4 // of the cluster

/**
 * @type {{prefix: import('./key.js').Name, separator: string, folders: import('./key.js').Name[], keys: Api['Key'][]?,
 *   pages: number, next: string, beyond: boolean, error: string, open: import('./key.js').Open?, creating: import('./edit.js').Draft?}}
 */
const list = { prefix: { key: '' }, separator: '/', folders: [], keys: null, pages: 1, next: '', beyond: false, error: '', open: null, creating: null }
const rows = () => list.folders.length + (list.keys?.length ?? 0)
let separatorTyped = false

/** @type {Map<string, import('./key.js').Open>} */
const unsaved = new Map() // the keys that were closed with typed text or during a write, by idOf

// setOpen is the only way to open or close a key, so neither typed text nor the error of a write is lost.
/** @param {Api['Key']?} [k] */
function setOpen(k) {
  if (list.open && (hasWork(list.open.form) || list.open.form?.busy)) unsaved.set(idOf(list.open.key), list.open)
  list.open = k ? unsaved.get(idOf(k)) ?? opened(k) : null
  if (k) unsaved.delete(idOf(k))
}

addEventListener('beforeunload', e => {
  const startsOver = document.body.hidden
  if (!startsOver && (unsaved.size || hasWork(list.open?.form) || hasWork(list.creating))) e.preventDefault()
})

let newest = 0, reading = 0, readAt = 0, timer // answers to older requests are dropped

// firstRows returns up to limit keys and folders. An answer can have fewer than were requested, because its size and time are
// limited. It stops early if a newer reading has begun.
async function firstRows(query, limit, isNewest) {
  /** @type {{keys: Api['Key'][], folders: import('./key.js').Name[], next: string}} */
  const all = { keys: [], folders: [], next: '' }
  for (let missing = limit; missing > 0 && isNewest();) {
    /** @type {Api['Keys']} */
    const page = await call('GET', `v1/kv?${query}&limit=${missing}${all.next && `&cursor=${all.next}`}`)
    const keys = page.keys ?? [], folders = foldersOf(page)
    all.keys.push(...keys)
    all.folders.push(...folders)
    all.next = page.next ?? ''
    missing = all.next ? missing - Math.max(1, keys.length + folders.length) : 0
  }
  return all
}

// read shows the first pages of the keys, and the open key even if it is not among them. It keeps no cursor, because keys
// come and go.
/** @param {number} pages */
async function read(pages, changed) {
  clearTimeout(timer) // this reading has the typed prefix; a later one would undo "Show more"
  const number = ++newest
  const separator = list.separator && `&separator=${encodeURIComponent(list.separator)}`
  list.pages = pages
  reading++
  try {
    const below = readableBelow(list.prefix)
    const shown = below.length ? { keys: /** @type {Api['Key'][]} */ ([]), folders: below, next: '' }
      : await firstRows(parameter('prefix', list.prefix) + separator, Math.min(pages * PAGE, MOST), () => number === newest)
    const { open } = list, listed = open && shown.keys.find(k => idOf(k) === idOf(open.key))
    const found = listed ?? (open && await lookUp(open.key))
    if (number === newest) {
      if (open && open === list.open) placeOpenKey(open, shown.keys, found)
      Object.assign(list, shown, { beyond: Boolean(found && !listed), error: '' })
    }
  } catch (e) {
    if (e.code === 'upgrade_first' && separator && !separatorTyped) { // the cluster cannot list folders yet
      list.separator = ''
      await read(pages, changed)
    }
    if (number === newest && e.code === 'forbidden') { // offer the prefixes that the token may read
      setOpen(null)
      Object.assign(list, { keys: [], folders: readablePrefixes().filter(p => p.key !== ''), next: '' })
    }
    if (number === newest) Object.assign(list, { keys: list.keys ?? [], error: reasonOf(e) + (list.keys?.length ? ' The keys below may be old.' : '') })
  }
  reading--
  readAt = performance.now()
  changed()
}

// placeOpenKey tells the open key what a reading has found, and gives it a row. A key that has gone keeps its row while it has a form.
/** @param {import('./key.js').Open} open @param {Api['Key'][]} keys @param {Api['Key']?} [found] */
function placeOpenKey(open, keys, found) {
  if (found) {
    if (open.error || open.content?.gone) open.asked = 0
    open.key = found
    if (!keys.includes(found)) keys.push(found)
  } else if (open.form) {
    Object.assign(open, { content: { gone: true }, error: '', asked: open.key.version })
    keys.splice(Math.max(0, list.keys?.findIndex(k => idOf(k) === idOf(open.key)) ?? 0), 0, open.key)
  } else {
    setOpen(null)
  }
}

const first = changed => read(1, changed)
const more = changed => read(list.pages + 1, changed)
const refresh = changed => read(list.pages, changed)

// shownRange returns the query of the keys that the list covers, so that changes of other keys do not reach the page.
// A folder can have any number of busy keys. Beside folders, the page therefore watches only the open key. It does
// the same if that key lies beyond the other rows.
function shownRange() {
  if (list.folders.length || list.beyond) return list.open ? parameter('key', list.open.key) : ''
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

// reveal opens a key by its name. Unless the list has it, the list turns to the folder of the key.
let revealing = 0
/** @param {import('./key.js').Name} name */
async function reveal(name, { changed, point }) {
  const isListed = () => list.keys?.some(k => idOf(k) === idOf(name))
  revealing++
  setOpen(null)
  if (list.keys) await refresh(changed)
  if (!isListed()) Object.assign(list, { prefix: folderOf(name, list.separator), keys: null, folders: [], pages: 1, next: '' })
  setOpen({ ...name, version: 0, bytes: 0 }) // the reading completes it
  await refresh(changed)
  if (!list.open) list.error ||= `The key ${nameOf(name)} does not exist.`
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
  if (open) load(open, changed)
  for (const [id, { form }] of unsaved) if (!form) unsaved.delete(id) // its write has succeeded
  const address = open ? `#/keys?${parameter('key', open.key)}` : addressOf(list.prefix)
  // A link that the token may not open stays in the address, for a viewer who signs in.
  if (!revealing && !(list.error && !list.keys?.length) && shownAt === location.hash && location.hash !== address) history.replaceState(history.state, '', shownAt = address)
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
    Object.assign(list, change, { pages: 1, next: '' })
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
    list.keys && list.next && rows() < MOST && h('p', { class: 'foot' }, button(`Show more than ${count(rows() - Number(list.beyond), list.folders.length ? 'row' : 'key')}`, () => more(changed))),
    list.keys && list.next && rows() >= MOST && h('p', { class: 'foot muted' }, 'Type a longer prefix to see the other keys.'))
}
