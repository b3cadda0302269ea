// Add a node: the command that starts one, ready to copy, and whether it has joined.

import { h } from './dom.js'
import { state } from './feed.js'
import { button, dot } from './parts.js'

// quote makes any name one word of a shell.
export const quote = word => (/^(?!=)[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`)

// freeName is the next one after those of all nodes that the page has seen. The cluster refuses the directory of a removed node.
export function freeName() {
  const known = [...(state.table?.nodes ?? []), ...(state.operations ?? []).map(o => o.node), ...state.events.map(e => e.node)]
  return 'n' + (1 + Math.max(0, ...known.map(name => Number(/^n(\d{1,6})$/.exec(name ?? '')?.[1] ?? 0))))
}

export const isLocal = () => (state.cluster?.join ?? []).every(address => /^(127\.|\[::1\])/.test(address))

export const program = () => (state.cluster?.program ? quote(state.cluster.program) : 'kring')

// command is one line for a shell on the new node's machine. On this machine, any free port will do. The same command starts the node
// again with its data.
export function command(name, address) {
  const { cluster_name: cluster, join = [], identity } = state.cluster ?? {}
  const start = [program(), 'node', '--id', quote(name)], find = ['--cluster-name', quote(cluster ?? 'kring'), '--join', quote(join.join(','))]
  if (identity) find.push('--identity', quote(identity.node))
  if (isLocal()) return [[...start, '--data', quote(`./kring-${name}`)], find, ['--listen 127.0.0.1:0 --gossip 127.0.0.1:0 --metrics 127.0.0.1:0']]
  const host = quote(address || 'ADDRESS')
  return [[...start, '--data', quote(`/var/lib/kring/${name}`)], find, [!identity && '--insecure', '--listen', `${host}:7200`, '--gossip', `${host}:7202`].filter(Boolean)]
}

const text = lines => lines.map(words => words.join(' ')).join(' \\\n  ')

async function copy(element) {
  const range = document.createRange()
  range.selectNodeContents(element)
  getSelection()?.removeAllRanges()
  getSelection()?.addRange(range)
  // Browsers offer the clipboard only to pages from this machine or with TLS. The older way works everywhere.
  try { await navigator.clipboard.writeText(element.textContent) } catch { document.execCommand('copy') }
}

// joinForm shows a form of {name, address, copied}; change updates it.
export function joinForm(form, { change, close }) {
  const joined = state.table?.nodes.includes(form.name), local = isLocal()
  return h('section', { class: 'card form', 'aria-labelledby': 'form' },
    h('header', {}, h('h2', { id: 'form', tabindex: -1 }, 'Add a node'), button('Close', close, { class: 'quiet' })),
    h('p', {}, local ? 'Run this command in a terminal on this machine.' : 'Run this command on the new machine.', ' The node receives its share of the data automatically.'),
    h('p', { class: 'fields' }, h('label', {}, 'Name ', h('input', { value: form.name, spellcheck: 'false', autocomplete: 'off', oninput: e => change({ name: e.target.value.trim() }) })),
      !local && h('label', {}, 'IP address of the new machine ', h('input', { value: form.address, spellcheck: 'false', autocomplete: 'off', oninput: e => change({ address: e.target.value.trim() }) }))),
    h('pre', { id: 'command', tabindex: 0, 'aria-label': 'Command' }, text(command(form.name, form.address))),
    h('p', { class: 'actions' }, h('span', { class: joined ? 'joined' : 'waiting' }, joined ? [dot(form.name), `${form.name} has joined. Watch the ring.`] : `Waiting for ${form.name || 'the node'}`),
      button(form.copied ? 'Copied' : 'Copy command', async () => { await copy(document.getElementById('command')); change({ copied: true }) }, { class: 'main' })))
}
