package browser

import (
	"fmt"
	"net/url"
	"strings"
	"sync"

	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// faults collects console errors, violations of the page's security policy, and requests to other hosts.
type faults struct {
	mu   sync.Mutex
	host string // the only host that the page may contact
	list []string
	// drain leaves scriptErrors, so that no test can drop them unseen.
	scriptErrors []string
}

func (f *faults) allow(address string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if u, err := url.Parse(address); err == nil {
		f.host = u.Host
	}
}

func (f *faults) drain() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	list := f.list
	f.list = nil
	return list
}

func (f *faults) drainScriptErrors() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	thrown := f.scriptErrors
	f.scriptErrors = nil
	return thrown
}

// recordEvent records an event of the page if it is a fault.
func (f *faults) recordEvent(event any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		text := (&chromedp.ExceptionError{ExceptionDetails: e.ExceptionDetails}).Error()
		f.list, f.scriptErrors = append(f.list, text), append(f.scriptErrors, text)
	case *runtime.EventConsoleAPICalled:
		if e.Type == runtime.ConsoleAPICalledTypeError || e.Type == runtime.ConsoleAPICalledTypeWarning || e.Type == runtime.ConsoleAPICalledTypeAssert {
			var words []string
			for _, argument := range e.Args {
				words = append(words, string(argument.Value)+argument.Description)
			}
			f.list = append(f.list, fmt.Sprintf("console.%s: %s", e.Type, strings.Join(words, " ")))
		}
	case *log.EventEntryAdded: // includes policy violations and failed requests
		if e.Entry.Level == log.EntryLevelError || e.Entry.Level == log.EntryLevelWarning {
			f.list = append(f.list, fmt.Sprintf("%s: %s %s", e.Entry.Source, e.Entry.Text, e.Entry.URL))
		}
	case *network.EventRequestWillBeSent:
		if u, err := url.Parse(e.Request.URL); err != nil || u.Host != f.host {
			f.list = append(f.list, "request to "+e.Request.URL)
		}
	}
}
