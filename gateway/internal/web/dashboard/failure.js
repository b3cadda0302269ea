// After a script error, parts of the page may no longer change. So the page says that, until it is loaded again.

function fail(error) {
  const notice = document.getElementById('failure')
  if (!error || !notice?.hidden) return // notices of the browser come without an error
  notice.textContent = `This page has failed, and may show old data. Load it again. ${error}`
  notice.hidden = false
  document.documentElement.classList.add('failed')
}

addEventListener('error', e => fail(e.error))
addEventListener('unhandledrejection', e => fail(e.reason))
