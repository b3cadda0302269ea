// The changes of the cluster, with the figures that the gateway has computed. Functions of the state alone.

import { clock } from './text.js'

/** @typedef {Api['Operation'] & {nodes: string[], ids: number[]}} Change */

export const isOpen = change => change.state === 'running' || change.state === 'paused'

// changes lists the operations, newest first, with one entry for nodes that join together.
/** @param {import('./feed.js').State} state @returns {Change[]} */
export const changes = ({ operations }) => (operations ?? []).filter(o => !o.part_of).map(({ together, ...o }) => (together
  ? { id: o.id, kind: o.kind, node: o.node, started: o.started, clients: o.clients, ...together, ids: together.operations }
  : { ...o, nodes: o.nodes ?? (o.node ? [o.node] : []), ids: [o.id ?? 0] }))

export const running = state => changes(state).filter(isOpen)

// asOf says how old the changes are, or returns '' if they are current.
/** @param {import('./feed.js').State} state */
export const asOf = ({ operationsAt }) => (operationsAt ? `as of ${clock(operationsAt)}` : '')

// superseded returns the unfinished operation that a change has replaced, as the drain that undoes a join does.
/** @param {import('./feed.js').State} state @param {Change} change */
export const superseded = ({ operations }, { started, nodes, ids }) => operations?.find(o => o.state === 'canceled' && o.ended === started
  && !ids.includes(o.id ?? 0) && (o.nodes ?? [o.node]).some(name => nodes.includes(name ?? '')))

/** @param {Change} change */
export const left = change => Math.min(change.copies_total, change.progress?.copies_left ?? 0)

// changing has the names of the nodes that take part in a change now.
export const changing = state => new Set(running(state).flatMap(c => (c.by ? [...c.nodes, c.by] : c.nodes)))

// labelOf says whether an open change is running, is paused, or waits.
/** @param {Change} change */
export const labelOf = change => change.progress?.label ?? change.state

// balancePaused reports whether the planner leaves a skew as it is.
/** @param {Api['Rebalance']?} rebalance */
export const balancePaused = rebalance => Boolean(rebalance?.settings.paused || rebalance?.settings.balance_paused)
