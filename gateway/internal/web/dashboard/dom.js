// Descriptions of elements, and one function that makes the document match them. Elements are kept where they are, so that focus,
// selection and animations survive an update. Every text becomes a text node: no name can bring markup into the page.

const drawn = new WeakMap() // the description that an element was last made to match
const drawings = new Set(['svg', 'polyline', 'path', 'circle', 'line', 'g', 'text'])

export const h = (tag, props, ...children) => ({ tag, props: props ?? {}, children })

// fill makes the children of an element match a list of descriptions and texts. Falsy entries but 0 are left out. An entry with a key
// gets the element that had the same key; keys are unique among siblings, and always of one tag.
export function fill(parent, ...children) {
  const wanted = children.flat(Infinity).filter(c => c || c === 0)
  const keyed = new Map(), others = new Set(), repeated = []
  for (const node of parent.childNodes) {
    const key = drawn.get(node)?.props.key
    if (key === undefined) others.add(node)
    else if (keyed.has(key)) repeated.push(node)
    else keyed.set(key, node)
  }
  const nodes = wanted.map(w => {
    const key = w.props?.key
    let node = key === undefined ? undefined : keyed.get(key)
    if (key === undefined) for (const other of others) if (matches(other, w)) { node = other; break }
    if (node) key === undefined ? others.delete(node) : keyed.delete(key)
    else node = make(w)
    if (w.tag) update(node, w)
    else if (node.data !== String(w)) node.data = w
    return node
  })
  for (const node of [...others, ...keyed.values(), ...repeated]) node.remove()
  nodes.forEach((node, i) => { if (parent.childNodes[i] !== node) parent.insertBefore(node, parent.childNodes[i] ?? null) })
}

const matches = (node, w) => (w.tag ? drawn.get(node)?.tag === w.tag : node.nodeType === Node.TEXT_NODE)

function make(w) {
  if (!w.tag) return document.createTextNode(w)
  return drawings.has(w.tag) ? document.createElementNS('http://www.w3.org/2000/svg', w.tag) : document.createElement(w.tag)
}

function update(element, w) {
  const before = drawn.get(element)?.props ?? {}
  drawn.set(element, w)
  for (const name in before) if (!(name in w.props)) set(element, name, undefined)
  for (const name in w.props) set(element, name, w.props[name], before[name])
  fill(element, w.children)
}

function set(element, name, value, before) {
  if (name === 'key') return
  if (name.startsWith('on')) element[name] = value ?? null
  else if (name === 'value') { if (element.value !== value) element.value = value ?? '' }
  else if (name === 'style') { for (const p in value) if (before?.[p] !== value[p]) element.style.setProperty(p, value[p]) }
  else if (value === false || value === undefined || value === null) element.removeAttribute(name)
  else if (value !== before) element.setAttribute(name, value === true ? '' : value)
}
