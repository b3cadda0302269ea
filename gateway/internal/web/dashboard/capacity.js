// How full the nodes are, with the figures that the leading coordinator has estimated.

import { h } from './dom.js'
import { state } from './feed.js'

const HIGH = 85 // percent: a node with more needs a look

/** @param {number | undefined} figure */
const percent = figure => (figure === undefined ? '?' : `${figure}%`)

// resources returns the name and the figure of each resource of a node.
/** @param {Api['Node']} node @returns {[string, string][]} */
export const resources = ({ utilization: u }) => [['CPU', percent(u?.cpu_percent)], ['Disk time', percent(u?.disk_percent)], ['Space', percent(u?.space_percent)]]

// cpuCell is a node's cell in the table. Its title has the other resources.
/** @param {Api['Node']} node */
export const cpuCell = node => h('td', { class: 'cpu wide', title: resources(node).map(r => r.join(' ')).join(', ') },
  h('span', { class: (node.utilization?.cpu_percent ?? 0) > HIGH ? 'waits' : '' }, percent(node.utilization?.cpu_percent)))

export const capacityText = () => `Capacity: ${state.cluster?.capacity?.summary ?? 'not known'}.`
