// The folders of the Keys view, and the path back from them. Their names can be any bytes.

import { h } from './dom.js'
import { state } from './feed.js'
import { idOf, parameter } from './key.js'
import { nameOf } from './text.js'

/** @typedef {import('./key.js').Name} Name */

// bytesOf returns a name as a string with one character for each byte.
/** @param {Name} name */
function bytesOf({ key, key_base64 = '' }) {
  if (key !== undefined) return String.fromCharCode(...new TextEncoder().encode(key))
  try { return atob(key_base64.replaceAll('-', '+').replaceAll('_', '/')) } catch { return '' } // a mistyped address
}

/** @param {string} bytes @returns {Name} */
function fromBytes(bytes) {
  const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })
  try {
    return { key: decoder.decode(Uint8Array.from(bytes, c => c.charCodeAt(0))) }
  } catch {
    return { key_base64: btoa(bytes).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '') }
  }
}

// textOf returns as much of the beginning of a name as a field can show.
/** @param {Name} name */
export const textOf = name => name.key ?? /^[ -~]*/.exec(bytesOf(name))?.[0] ?? ''

/** @param {Name} prefix */
export const addressOf = prefix => `#/keys?${parameter('prefix', prefix)}`

/** @param {Partial<Api['Keys']>} page @returns {Name[]} */
export const foldersOf = ({ prefixes = [], prefixes_base64 = [] }) =>
  [...prefixes.map(key => ({ key })), ...prefixes_base64.map(key_base64 => ({ key_base64 }))]

// readablePrefixes returns the prefixes of the viewer's token in byte order, without those that another one covers.
export function readablePrefixes() {
  const all = [...new Set((state.access?.readable ?? [{ key: '' }]).map(bytesOf))].sort()
  return all.filter(p => !all.some(other => other !== p && p.startsWith(other))).map(fromBytes)
}

// readableBelow returns the readable prefixes that are longer than this one, and begin with it. If there are any, the
// gateway would refuse to list it.
/** @param {Name} prefix */
export const readableBelow = prefix => readablePrefixes().filter(p => bytesOf(p) !== bytesOf(prefix) && bytesOf(p).startsWith(bytesOf(prefix)))

// folderOf returns the prefix under which a key is listed: its folder, or as much of that as the token may read. For a key that
// the token may not read, it returns the key, so that the gateway's error names it.
/** @param {Name} name @param {string} separator */
export function folderOf(name, separator) {
  const key = bytesOf(name), end = bytesOf({ key: separator }), at = end ? key.lastIndexOf(end) : -1
  const readable = readablePrefixes().map(bytesOf).find(p => key.startsWith(p)) ?? key
  return fromBytes(key.slice(0, Math.max(readable.length, at < 0 ? 0 : at + end.length)))
}

/** @param {Name} folder */
export const folderRow = folder => h('tr', { key: `folder ${idOf(folder)}`, class: 'folder' },
  h('th', { scope: 'row' }, h('a', { class: 'name', href: addressOf(folder) }, nameOf(folder))),
  h('td', { class: 'muted' }, 'folder'))

// furtherFolders ends the folders of an incomplete list. They stand above the keys, so they would look complete.
export const furtherFolders = () => h('tr', { key: 'further folders' },
  h('td', { colspan: 2, class: 'muted' }, 'More folders may follow. Show more rows, or type a longer prefix.'))

// path links to each folder that contains the prefix.
/** @param {Name} prefix @param {string} separator */
export function path(prefix, separator) {
  const end = bytesOf({ key: separator }), parts = bytesOf(prefix).split(end).slice(0, -1).map(part => part + end)
  const link = (text, depth) => h('a', { class: 'name', href: addressOf(fromBytes(parts.slice(0, depth).join(''))) }, text)
  return end !== '' && parts.length > 0 && h('nav', { key: 'path', class: 'folders', 'aria-label': 'Folders' },
    link('All keys', 0), parts.map((part, i) => link(nameOf(fromBytes(part)), i + 1)))
}
