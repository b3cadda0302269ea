// The colours of nodes and of the theme. A name stands beside each colour, so a reader need not tell colours apart.

const SEATS = 8
const seats = new Map() // node → one of the eight colours, for as long as the page is open
const byName = new Intl.Collator('en', { numeric: true }).compare

export const inOrder = names => [...names].sort(byName)

// seatNodes gives new nodes a colour: that of the number at the end of their name, or the next free one. So the same cluster looks the
// same to everybody, and a node keeps its colour while others come and go.
export function seatNodes(names) {
  for (const name of seats.keys()) if (!names.includes(name)) seats.delete(name)
  const taken = new Set(seats.values())
  for (const name of inOrder(names)) {
    if (seats.has(name)) continue
    const digits = /(\d+)$/.exec(name)
    let seat = (digits ? Number(digits[1]) - 1 + SEATS : [...name].reduce((sum, c) => sum + c.codePointAt(0), 0)) % SEATS
    for (let tries = 0; taken.has(seat) && tries < SEATS; tries++) seat = (seat + 1) % SEATS
    taken.add(seat)
    seats.set(name, seat)
  }
}

export const seatOf = name => seats.get(name) ?? 0

// With more nodes than colours, only those that matter now have one.
export const crowded = names => names.length > SEATS

const probe = document.createElement('i')
probe.hidden = true
let inks = new Map()

// ink is a colour of the theme, for the canvas.
export function ink(name) {
  if (!probe.isConnected) document.body.append(probe)
  if (!inks.has(name)) {
    probe.style.color = `var(--${name})`
    inks.set(name, getComputedStyle(probe).color)
  }
  return inks.get(name)
}

// onTheme calls listener when the viewer or the system switches between light and dark.
export function onTheme(listener) {
  const forget = () => { inks = new Map(); listener() }
  matchMedia('(prefers-color-scheme: dark)').addEventListener('change', forget)
  new MutationObserver(forget).observe(document.documentElement, { attributeFilter: ['data-theme'] })
}

// legible is black or white, whichever reads better on a colour of ink.
export function legible(colour) {
  const [r, g, b] = colour.match(/[\d.]+/g).map(c => (c / 255) ** 2.2)
  return .2126 * r + .7152 * g + .0722 * b > .24 ? '#0b0e13' : '#fff'
}
