// How full the nodes and gateways are, with the figures that the leading coordinator has estimated.

import { h } from './dom.js'
import { state } from './feed.js'

const HIGH = 85 // percent: a member with more needs a look

/** @param {number | undefined} value */
const percent = value => (value === undefined ? '?' : `${value}%`)

// resources returns the name and the figure of each resource of a node.
/** @param {Api['Node']} node @returns {[string, string][]} */
export const resources = ({ utilization: u }) => [['CPU', percent(u?.cpu_percent)], ['Disk time', percent(u?.disk_percent)], ['Space', percent(u?.space_percent)]]

// figure shows how full one resource is.
/** @param {number} value @param {string} name */
export const figure = (value, name) => h('span', { class: value > HIGH ? 'figure waits' : 'figure' }, percent(value), ' ', h('small', {}, name))

// scarcestCell is a node's cell in the table: the resource with the highest figure. Its title has all of them.
/** @param {Api['Node']} node */
export function scarcestCell(node) {
  const { cpu_percent: cpu = -1, disk_percent: disk = -1, space_percent: space = -1 } = node.utilization ?? {}
  const highest = Math.max(cpu, disk, space), name = highest === cpu ? 'CPU' : highest === disk ? 'disk time' : 'space'
  return h('td', { class: 'scarcest', title: resources(node).map(r => r.join(' ')).join(', ') }, highest < 0 ? '?' : figure(highest, name))
}

export const capacityText = () => `Capacity: ${state.cluster?.capacity?.summary ?? 'not known'}.`
