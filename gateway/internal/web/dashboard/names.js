// Long names, such as prod-kring-node-19, in little room. The names of members usually differ in their last words, before a common domain.

const LONG = 6 // characters
const wordsOf = name => name.match(/\d{1,8}[-_. /]*|[^-_. /\d]{1,12}[-_. /]*|[-_. /]+/g) ?? [name]

let known = { key: '', parts: new Map() }

// partsOf splits each name into a beginning, the fewest words that tell it from all others, and the end that all long names share.
/** @param {string[]} names @returns {Map<string, string[]>} */
export function partsOf(names) {
  const key = JSON.stringify([...names].sort())
  if (key === known.key) return known.parts
  const long = names.filter(name => name.length > LONG).map(wordsOf), short = names.filter(name => name.length <= LONG)
  let end = 0, own = 1
  while (long.length > 1 && long.every(words => words.length > end + 1 && words.at(-end - 1) === long[0].at(-end - 1))) end++
  const split = words => [words.slice(0, -end - own), words.slice(-end - own, words.length - end), words.slice(words.length - end)].map(part => part.join(''))
  const most = Math.max(0, ...long.map(words => words.length))
  while (own < most && new Set([...short, ...long.map(words => trimmed(split(words)[1]))]).size < names.length) own++
  known = { key, parts: new Map([...short.map(name => ['', name, '']), ...long.map(split)].map(parts => [parts.join(''), parts])) }
  return known.parts
}

const trimmed = text => text.replace(/(?<=.)[-_. /]+$/, '')

// coreOf returns only the words that tell a name from the others. briefOf also marks what it leaves out.
export const coreOf = (names, name) => trimmed(partsOf(names).get(name)?.[1] ?? name)
export function briefOf(names, name) {
  const [head, , tail] = partsOf(names).get(name) ?? []
  return name.length <= 2 * LONG ? name : `${head ? '…' : ''}${coreOf(names, name)}${tail ? '…' : ''}`
}

// extraRoom returns how many characters the longest name has beyond a short one.
export const extraRoom = names => Math.max(0, ...names.map(name => name.length - LONG))
