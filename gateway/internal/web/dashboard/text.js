// Numbers, times and lists as people read them.

const whole = new Intl.NumberFormat('en')
export const number = n => whole.format(Math.round(n))
export const short = n => (n >= 1e6 ? (n / 1e6).toFixed(1) + 'M' : n >= 1e4 ? (n / 1e3).toFixed(n < 1e5 ? 1 : 0) + 'k' : number(n))
export const count = (n, one, more = one + 's') => number(n) + ' ' + (n === 1 ? one : more)
export const list = names => (names.length < 2 ? names.join('') : names.length > 4
  ? `${names.slice(0, 3).join(', ')} and ${names.length - 3} more` : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`)
export const percent = part => (part > 0 && part < .01 ? '<1%' : part < 1 && part > .99 ? '99%' : Math.round(part * 100) + '%')
export const clock = time => new Date(time).toLocaleTimeString('en-GB')

// moment is clock, and adds the date unless that is today.
export function moment(time) {
  const at = new Date(time)
  return at.toDateString() === new Date().toDateString() ? clock(at) : `${at.toLocaleDateString('en-GB', { dateStyle: 'medium' })} ${clock(at)}`
}

export function bytes(n) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']
  let unit = 0
  for (; n >= 1024 && unit < units.length - 1; unit++) n /= 1024
  return `${unit === 0 || n >= 100 ? Math.round(n) : n.toFixed(1)} ${units[unit]}`
}

// hex shows the first bytes of a text in base64url.
export function hex(encoded, most = 512) {
  const all = atob(encoded.replaceAll('-', '+').replaceAll('_', '/'))
  return Array.from(all.slice(0, most), c => c.charCodeAt(0).toString(16).padStart(2, '0')).join(' ') + (all.length > most ? ' …' : '')
}

export const latency = micros => (micros < 1e3 ? `${Math.round(micros)} µs` : micros < 1e4 ? `${(micros / 1e3).toFixed(1)} ms`
  : micros < 1e6 ? `${Math.round(micros / 1e3)} ms` : `${(micros / 1e6).toFixed(1)} s`)

export function span(millis) {
  const s = Math.max(0, Math.round(millis / 1000)), m = Math.floor(s / 60), h = Math.floor(m / 60)
  return h >= 48 ? `${Math.floor(h / 24)} days` : h ? `${h} h ${m % 60} min` : m >= 10 ? `${m} min` : m ? `${m} min ${s % 60} s` : `${s} s`
}

// visible returns a name such that different names look different. If a name has a character that cannot be seen, or one that
// looks like another, it gets quotes and escapes.
export function visible(name) {
  const unseen = name === name.normalize() ? /[\p{C}\p{Z}\p{DI}]/gu : /[^!-~]/gu
  const escape = (c, at, all) => (c === ' ' && all[at - 1] !== ' ' ? c : `\\u{${c.codePointAt(0).toString(16)}}`)
  const plain = name.replace(unseen, escape) === name && !/^$|^[" ]|^base64 | $/.test(name)
  return plain ? name : JSON.stringify(name).replace(unseen, escape)
}

/** @param {{key?: string, key_base64?: string}} k */
export const nameOf = k => (k.key === undefined ? `base64 ${k.key_base64}` : visible(k.key))
