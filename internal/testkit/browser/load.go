package browser

import (
	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/heapprofiler"
	"github.com/chromedp/cdproto/memory"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
)

// Load is the cost of a page since the last call of Page.Load.
type Load struct {
	Frames          int     // frames that the page drew
	Median, Slowest float64 // time of the page's own code per frame, in ms
	Busy            float64 // fraction of the elapsed time spent in that code
	Bytes           int64   // JavaScript heap after garbage collection
	Elements        int64   // DOM nodes in memory, including those outside the document
}

// frameTimingScript wraps requestAnimationFrame and measures each callback.
const frameTimingScript = `{
	const ask = requestAnimationFrame.bind(window)
	let costs = [], began = performance.now()
	window.requestAnimationFrame = draw => ask(now => { const from = performance.now(); draw(now); costs.push(performance.now() - from) })
	window.takeFrames = () => {
		const sorted = costs.sort((a, b) => a - b), now = performance.now(), sum = sorted.reduce((a, b) => a + b, 0)
		const load = { Frames: sorted.length, Median: sorted[sorted.length >> 1] ?? 0, Slowest: sorted.at(-1) ?? 0, Busy: sum / (now - began) }
		costs = []
		began = now
		return load
	}
}`

// CountFrames enables Load. The test must call it before Navigate.
func (p *Page) CountFrames() {
	p.t.Helper()
	call(p, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: frameTimingScript})
}

// Load returns the cost of the page since the last call.
func (p *Page) Load() (load Load) {
	p.t.Helper()
	p.Eval("takeFrames()", &load)
	call(p, heapprofiler.CollectGarbage, cdp.Empty{})
	load.Bytes = int64(call(p, runtime.GetHeapUsage, cdp.Empty{}).UsedSize)
	load.Elements = call(p, memory.GetDOMCounters, cdp.Empty{}).Nodes
	return load
}
