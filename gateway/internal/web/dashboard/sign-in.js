// Signing in and out. feed.js keeps the token, and forgets all data when the token changes or is refused.

import { h } from './dom.js'
import { hasToken, signIn, signOut, state } from './feed.js'
import { button } from './parts.js'

// account names the viewer's token, or offers to enter one. A cluster without tokens has neither.
export function account(openForm) {
  if (!hasToken()) return state.access && button('Sign in', openForm)
  return [state.access && h('span', { class: 'wide' }, state.access.name), button('Sign out', signOut)]
}

// signInForm asks for a token. It has close only if the page also works without one.
/** @param {() => void} [close] */
export function signInForm(close) {
  const enter = () => {
    const field = /** @type {HTMLInputElement} */ (document.getElementById('token'))
    signIn(field.value)
    close?.()
  }
  const field = h('input', { id: 'token', type: 'password', autocomplete: 'off', onkeydown: e => { if (e.key === 'Enter') enter() } })
  return h('section', { key: 'sign-in', class: 'card form', 'aria-labelledby': 'form' },
    h('header', {}, h('h2', { id: 'form', tabindex: -1 }, 'Your token'), close && button('Close', close, { class: 'quiet' })),
    h('p', {}, 'It is kept until you sign out or close this tab. An administrator creates one with: ',
      h('code', {}, 'kring token create NAME --read PREFIX')),
    h('p', { class: 'fields' }, h('label', {}, 'Token ', field)),
    state.locked && hasToken() && h('p', { key: 'error', class: 'error', role: 'alert' }, state.locked),
    h('p', { class: 'actions' }, h('span', {}), button('Open the page', enter, { class: 'main' })))
}
