package web

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

const (
	defaultMaxWatchers = 65536
	maxWatchBody       = 1 << 20 // bounds a POST: the position of the largest cluster fits

	// While the gateway receives a value for a watch, its client gets an empty line this often.
	watchKeepAliveInterval = 15 * time.Second
)

// watcherSet has all watchers of a gateway.
type watcherSet struct {
	encoder       changeEncoder
	largeChanges  largeChanges
	sendSlots     *sendSlots
	watcherSlots  *core.Budget
	memory        *core.Budget // Core.WatchMemory
	longPollSlots *core.Budget // requests with wait=

	mu      sync.Mutex
	all     map[*watcher]struct{}
	stopped bool
	running sync.WaitGroup
}

// watcher is one request of /v1/watch. A connection of net/http takes about 35 KB for its buffers and goroutines. So after
// the header, the watcher takes the connection over. It then counts as neither a request nor a connection.
type watcher struct {
	server          *Server
	keyRange        client.Range
	isNDJSON        bool // false: server-sent events
	inInitialState  bool // it is sending the present state
	caller          *core.Caller
	admissionCaller admission.Caller
	memory          core.MemoryCharge // holds the value that it reads
	stop            context.CancelFunc
	out             *watchOutput // nil until the header is sent; set with watcherSet.mu held

	keepAlive exchange.KeepAlive
	streaming bool // The first batch is sent. The lock of keepAlive guards it.
}

// watchKeys serves /v1/watch. It sends the header with the first batch, so that every change after the header arrives.
func (srv *Server) watchKeys(x *exchange.Exchange, r *http.Request) error {
	keys, options, err := parseWatch(x, r)
	if err != nil {
		return err
	}
	w := &watcher{server: srv, keyRange: keys, isNDJSON: exchange.Accepts(r.Header, ndjson), caller: srv.core.Caller(exchange.TokenOf(r))}
	if err := w.authorize(); err != nil {
		return err
	}
	if r.Method == http.MethodHead {
		w.sendHeader(x)
		return nil
	}
	var ctx context.Context
	// The watcher outlives the request, and must not keep it in memory.
	w.admissionCaller = admission.Caller{Client: strings.Clone(x.Caller.Client), Backpressured: true}
	ctx, w.stop = context.WithCancel(w.meteredContext(context.Background()))
	if err := srv.watchers.add(w); err != nil {
		w.stop()
		x.CloseAfterAnswer() // refused watchers must not use up the connections of other clients
		return err
	}
	defer context.AfterFunc(r.Context(), w.stop)()
	began, opened := make(chan error), make(chan struct{})
	ctx = w.keepAlive.OnProgress(ctx, watchKeepAliveInterval, w.sendKeepAlive)
	go w.run(srv.store.WatchBatches(ctx, keys, options), began, opened)
	if err := <-began; err != nil {
		return err
	}
	out, ended := w.openOutput(x)
	srv.watchers.mu.Lock()
	w.out = out
	srv.watchers.mu.Unlock()
	close(opened)
	if ended != nil {
		<-ended
	}
	return nil
}

// parseWatch reads the parameters. A POST may have them in its body, as a form.
func parseWatch(x *exchange.Exchange, r *http.Request) (keys client.Range, o client.WatchOptions, err error) {
	raw := r.URL.RawQuery
	if r.Method == http.MethodPost {
		form, release, err := x.ReadBodyUpTo(maxWatchBody,
			kverr.Newf(kverr.BadRequest, "this call takes a form of at most %d bytes", maxWatchBody))
		defer release()
		if err != nil {
			return keys, o, err
		}
		raw += "&" + strings.TrimSpace(string(form))
	}
	q, err := exchange.ParseQuery(raw, "key", "key_base64", "prefix", "prefix_base64", "start", "start_base64", "end", "end_base64",
		"initial", "values", "since", exchange.LastEventID, "skip_renewals")
	if err != nil {
		return keys, o, err
	}
	l, err := parseListing(q, true)
	if err != nil {
		return keys, o, err
	}
	key, oneKey, err := q.Key("key")
	switch keys = l.Range; {
	case err != nil:
		return keys, o, err
	case oneKey && (len(l.Prefix)+len(l.Start)+len(l.End) > 0 || len(key) == 0):
		return keys, o, kverr.New(kverr.BadRequest, "give key= with a key, or prefix=; without both, the watch has all keys")
	case oneKey:
		keys = client.OneKey(key)
		keys.Values = l.Values
	}
	since, _ := q.Lookup("since")
	o.Since = client.Position(cmp.Or(exchange.LastEventOf(r, q), since)) // a client that reconnects repeats the first URL
	if o.SkipRenewals, err = q.Bool("skip_renewals"); err != nil {
		return keys, o, err
	}
	o.Initial, err = q.Bool("initial")
	return keys, o, err
}

// authorize returns an error unless the watcher's token may read its keys now.
func (w *watcher) authorize() error {
	return w.caller.CheckList(w.keyRange.Prefix, w.keyRange.Start, w.keyRange.End)
}

func (w *watcher) sendHeader(x *exchange.Exchange) {
	if w.isNDJSON {
		x.BeginStream(ndjson)
	} else {
		x.BeginStream("text/event-stream; charset=utf-8") // without it, Python's requests assumes ISO 8859-1
	}
}

// run sends the batches. It reports to began whether there is a first one, and then waits until the header is sent. It
// checks the rights before each batch, and even an idle watch has one every 15 s.
func (w *watcher) run(batches iter.Seq2[[]*client.Change, error], began chan<- error, opened <-chan struct{}) {
	defer w.server.watchers.remove(w)
	defer w.memory.Close()
	first := true
	for batch, err := range batches {
		if err == nil {
			batch, err = cutAtFatalStall(batch)
		}
		if first && len(batch) == 0 && err != nil {
			began <- err
			return
		}
		if first {
			began <- nil
			<-opened
		}
		if kverr.CodeOf(err) == kverr.Canceled { // the client has left, or resumes at another gateway
			break
		}
		if refusal := w.authorize(); refusal != nil {
			batch, err = nil, refusal
		}
		if w.send(first, batch, err) != nil {
			w.server.exchanges.UnsentAnswers.Inc()
			break
		}
		first = false
		if err != nil {
			break
		}
	}
	w.keepAlive.Stop()
	w.out.close()
}

func (w *watcher) sendKeepAlive() {
	if w.streaming && w.write([]byte("\n")) != nil {
		w.stop()
	}
}

// cutAtFatalStall returns an error if the batch has a stall that ends the watch, and the changes before it. A watch continues
// only if it still gets some changes, and no other gateway would get more.
func cutAtFatalStall(batch []*client.Change) ([]*client.Change, error) {
	for i, c := range batch {
		if c.Stall != nil && (!c.Stall.Offline || !c.Stall.Partial) {
			return batch[:i], kverr.Retry(kverr.Unavailable, time.Second, c.Stall.Reason)
		}
	}
	return batch, nil
}

// watchBuffers are shared, so that an idle watcher has none.
var watchBuffers = sync.Pool{New: func() any { return new([]byte) }}

// send writes a batch, and then the error that ends the watch.
func (w *watcher) send(first bool, batch []*client.Change, failure error) error {
	w.keepAlive.Lock()
	defer w.keepAlive.Unlock()
	w.streaming = true
	buffer := watchBuffers.Get().(*[]byte)
	text := (*buffer)[:0]
	defer func() {
		*buffer = text
		if cap(text) <= 4*watchWriteBytes {
			watchBuffers.Put(buffer)
		}
	}()
	if first && !w.isNDJSON {
		text = exchange.AppendRetry(text)
	}
	if len(batch) == 0 && failure == nil {
		text = append(text, '\n') // keeps proxies from closing the connection
	}
	w.memory.Close()
	counted := w.inInitialState
	if counted {
		release, err := w.chargeInitialState(batch)
		if err != nil {
			return w.sendError(err)
		}
		defer release()
	}
	for _, change := range batch {
		if change.Position != "" {
			w.inInitialState = change.Position.Partial()
		}
		large := len(change.Value) > watchWriteBytes/2
		if large || len(text) >= watchWriteBytes/2 {
			if err := w.write(text); err != nil {
				return err
			}
			text = text[:0]
		}
		if !large {
			text = w.server.watchers.encoder.append(text, change, w.isNDJSON)
		} else if err := w.sendLarge(change, counted); err != nil {
			return err
		}
	}
	if failure != nil {
		text = appendWatchError(text, kverr.As(failure), w.isNDJSON)
	}
	return w.write(text)
}

// sendError tells the client why the watch ends within a batch. It always returns an error.
func (w *watcher) sendError(why error) error {
	return errors.Join(why, w.write(appendWatchError(nil, kverr.As(why), w.isNDJSON)))
}

func (ws *watcherSet) add(w *watcher) error {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	switch {
	case ws.stopped:
		return errStopping
	case !ws.watcherSlots.TryCharge(w.admissionCaller, 1):
		return ws.watcherSlots.ErrFull
	case !ws.memory.TryHold(w.admissionCaller, core.WatcherBytes):
		ws.watcherSlots.Charge(w.admissionCaller, -1)
		return ws.memory.ErrFull
	case ws.all == nil:
		ws.all = make(map[*watcher]struct{})
	}
	ws.all[w] = struct{}{}
	ws.running.Add(1)
	return nil
}

func (ws *watcherSet) remove(w *watcher) {
	w.stop()
	ws.mu.Lock()
	defer ws.mu.Unlock()
	delete(ws.all, w)
	ws.watcherSlots.Charge(w.admissionCaller, -1)
	ws.memory.Charge(w.admissionCaller, -core.WatcherBytes)
	ws.running.Done()
}

func (ws *watcherSet) count() int {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return len(ws.all)
}

// stop refuses new watchers. The others send their exact position and end.
func (ws *watcherSet) stop() {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.stopped = true
	for w := range ws.all {
		w.stop()
	}
}

// close stops all watchers and waits for them. When ctx ends, it closes the connections of those that do not read.
func (ws *watcherSet) close(ctx context.Context) {
	ws.stop()
	keep := context.AfterFunc(ctx, func() {
		ws.mu.Lock()
		defer ws.mu.Unlock()
		for w := range ws.all {
			if w.out != nil {
				w.out.abort() // its client resumes from an earlier position
			}
		}
	})
	defer keep()
	ws.running.Wait()
}
