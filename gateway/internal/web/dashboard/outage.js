// Why a request has failed. The gateway can only report its last attempt, but the page knows which nodes are down.

import { state } from './feed.js'
import { areDown, downOf, stoppedOf } from './story.js'

const OUTAGES = ['unavailable', 'deadline', 'outcome_unknown', 'not_primary'] // codes

// reasonOf returns the text for an error of the gateway.
/** @param {{code?: string, message: string}} error */
export function reasonOf({ code = '', message }) {
  if (!OUTAGES.includes(code) || !stoppedOf(state).length) return message
  const down = downOf(state).length
  return down ? `${areDown(state)}. Start ${down > 1 ? 'them' : 'it'}, and try again.` : 'Some partitions cannot serve: the status above says why.'
}

// orderFailure returns the text for an error of a request that changes the cluster.
/** @param {{code?: string, message: string, outcome?: string}} error */
export const orderFailure = ({ code = '', message, outcome }) => (OUTAGES.includes(code) ? 'No coordinator has confirmed the request.' : message)
  + (outcome === 'unknown' ? ' The change may have been made.' : '')

// silenceOf returns why a node has not answered.
export const silenceOf = (node, error) => (downOf(state).some(n => n.node === node) ? `${node} is down` : error)
