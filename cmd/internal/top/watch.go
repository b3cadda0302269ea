package top

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

const (
	maxEvents            = 200             // only the newest are kept
	gatewayProbeInterval = 5 * time.Second // the time between two checks of unreachable gateways
	eventsRetryDelay     = time.Second
)

// Config says which gateways a Watcher asks, and how often.
type Config struct {
	Addresses []string // the gateways, tried in turn
	Options   rest.Options
	Interval  time.Duration // the time between two requests of one kind; above 0
	Timeout   time.Duration // limits one request; above 0
}

// Watcher asks gateways about the cluster until its context ends. Each kind of request has a goroutine of its own, so a
// slow answer delays no other request.
type Watcher struct {
	config        Config
	gateways      *gatewayPool
	ready         chan struct{}
	probeInterval time.Duration // gatewayProbeInterval, or less in tests

	mu          sync.Mutex
	latest      Snapshot // lacks Now, Gateways and CurrentGateway
	lastEventID uint64
}

// NewWatcher checks the addresses. Run starts the requests.
func NewWatcher(c Config) (*Watcher, error) {
	g, err := newGatewayPool(c.Addresses, c.Options)
	if err != nil {
		return nil, err
	}
	return &Watcher{config: c, gateways: g, ready: make(chan struct{}), probeInterval: gatewayProbeInterval}, nil
}

// Ready is closed when the first round of every kind of request has ended, see pollPart.
func (w *Watcher) Ready() <-chan struct{} { return w.ready }

// Snapshot returns what is known now. Later answers do not change what it points to.
func (w *Watcher) Snapshot() *Snapshot {
	w.mu.Lock()
	s := w.latest
	s.Events = slices.Clone(s.Events)
	w.mu.Unlock()
	s.Gateways, s.CurrentGateway = w.gateways.list()
	s.Now = time.Now()
	return &s
}

// Run sends requests until ctx ends. When it returns, all its goroutines have ended.
func (w *Watcher) Run(ctx context.Context) {
	defer w.gateways.close()
	var first, all sync.WaitGroup
	first.Add(6)
	all.Go(func() { w.pollCluster(ctx, &first) })
	all.Go(func() { pollPart(ctx, w, &first, &w.latest.Members, (*rest.Client).Members) })
	all.Go(func() { pollPart(ctx, w, &first, &w.latest.Rebalance, (*rest.Client).Rebalance) })
	all.Go(func() { pollPart(ctx, w, &first, &w.latest.Operations, (*rest.Client).Operations) })
	all.Go(func() { w.pollBusy(ctx, &first) })
	all.Go(func() { w.followEvents(ctx, &first) })
	all.Go(func() { w.runGatewayProbes(ctx) })
	first.Wait()
	close(w.ready)
	all.Wait()
}

// sleep waits until d has passed, ctx ends or wake is closed. It returns false if ctx has ended.
func sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	case <-wake:
	}
	return ctx.Err() == nil
}

// pollCluster requests the state of the cluster. The result also decides whether the gateway counts as serving. If it
// does not, pollCluster tries the next one at once, until it has tried all.
func (w *Watcher) pollCluster(ctx context.Context, first *sync.WaitGroup) {
	once := sync.OnceFunc(first.Done)
	defer once()
	for {
		began := time.Now()
		for range w.gateways.clients {
			index, client, _ := w.gateways.current()
			err := fetchPart(ctx, w, &w.latest.Cluster, client, (*rest.Client).Cluster)
			if ctx.Err() != nil {
				return
			}
			w.gateways.recordResult(index, failureText(err, w.config.Timeout), time.Now())
			if err == nil {
				break
			}
		}
		once()
		if !sleep(ctx, w.config.Interval-time.Since(began), nil) {
			return
		}
	}
}

// pollPart repeats one kind of request, and sends it at once when another gateway becomes the current one. The first round
// ends when a request succeeds, fails at a gateway that does not serve, or has failed as often as there are gateways.
func pollPart[T any](ctx context.Context, w *Watcher, first *sync.WaitGroup, part *Part[T], question func(*rest.Client, context.Context) (*T, error)) {
	once := sync.OnceFunc(first.Done)
	defer once()
	for tries := 1; ; tries++ {
		began := time.Now()
		index, client, switched := w.gateways.current()
		err := fetchPart(ctx, w, part, client, question)
		states, _ := w.gateways.list()
		if err == nil || states[index].Error != "" || tries >= len(states) {
			once()
		}
		if !sleep(ctx, w.config.Interval-time.Since(began), switched) {
			return
		}
	}
}

// fetchPart sends one request and keeps the answer or the error.
func fetchPart[T any](ctx context.Context, w *Watcher, part *Part[T], client *rest.Client, question func(*rest.Client, context.Context) (*T, error)) error {
	one, cancel := context.WithTimeout(ctx, w.config.Timeout)
	defer cancel()
	value, err := question(client, one)
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		part.Error = failureText(err, w.config.Timeout)
		return err
	}
	*part = Part[T]{Value: value, FetchedAt: time.Now()}
	return nil
}

// followEvents keeps the newest events: first those that the coordinators remember, then new ones as they happen.
func (w *Watcher) followEvents(ctx context.Context, first *sync.WaitGroup) {
	once := sync.OnceFunc(first.Done)
	defer once()
	for tries := 1; ; tries++ {
		index, client, switched := w.gateways.current()
		err := w.followGatewayEvents(ctx, client, switched, once)
		if err != nil && ctx.Err() == nil {
			w.setEventsError(failureText(err, w.config.Timeout))
		}
		if states, _ := w.gateways.list(); states[index].Error != "" || tries >= len(states) {
			once()
		}
		if !sleep(ctx, eventsRetryDelay, switched) {
			return
		}
	}
}

// followGatewayEvents follows events at one gateway until another one becomes the current one, or this one ends the stream.
func (w *Watcher) followGatewayEvents(ctx context.Context, client *rest.Client, switched <-chan struct{}, known func()) error {
	here, cancel := context.WithCancel(ctx)
	defer cancel()
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		select {
		case <-switched:
			cancel()
		case <-here.Done():
		}
	}()
	defer func() { cancel(); <-stopped }()
	one, end := context.WithTimeout(here, w.config.Timeout)
	defer end()
	v, err := client.Events(one, w.newestEventID())
	if err != nil {
		return ignoreIfCanceled(here, err)
	}
	w.recordEvents(v)
	known()
	return ignoreIfCanceled(here, client.FollowEvents(here, v.NewestID, w.recordEvent))
}

// ignoreIfCanceled returns err, or nil if ctx has ended, because err comes from that.
func ignoreIfCanceled(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		return err
	}
	return nil
}

func (w *Watcher) newestEventID() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lastEventID
}

func (w *Watcher) setEventsError(text string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.latest.EventsError = text
}

// recordEvents keeps the events that the coordinators remember.
func (w *Watcher) recordEvents(v *api.Events) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range v.Events {
		w.appendEventLocked(v.Events[i], v.Lost && i == 0)
	}
	w.lastEventID, w.latest.EventsError = max(w.lastEventID, v.NewestID), ""
}

func (w *Watcher) recordEvent(e api.Event, lost bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.appendEventLocked(e, lost)
	w.lastEventID, w.latest.EventsError = e.ID, ""
	return nil
}

func (w *Watcher) appendEventLocked(e api.Event, lost bool) {
	events := w.latest.Events
	if lost && len(events) > 0 {
		events = appendEvent(events, api.Event{ID: e.ID, Time: e.Time, Type: "lost", Text: "(events before this are no longer remembered)"})
	}
	events = appendEvent(events, e)
	w.latest.Events = events[max(0, len(events)-maxEvents):]
}

func (w *Watcher) runGatewayProbes(ctx context.Context) {
	for sleep(ctx, w.probeInterval, nil) {
		w.gateways.probeUnreachable(ctx, w.config.Timeout)
	}
}

// SetPaused pauses or resumes rebalancing and leaves its other settings alone.
func (w *Watcher) SetPaused(ctx context.Context, paused bool) error {
	one, cancel := context.WithTimeout(ctx, w.config.Timeout)
	defer cancel()
	_, client, _ := w.gateways.current()
	now, err := client.Rebalance(one)
	if err == nil {
		limits := now.Editable()
		limits.Paused = paused
		_, err = client.SetLimits(one, limits)
	}
	if err != nil {
		return errors.New(failureText(err, w.config.Timeout))
	}
	return nil
}

// failureText returns err in few words, or an empty text for nil.
func failureText(err error, timeout time.Duration) string {
	var p *rest.Problem
	switch {
	case err == nil:
		return ""
	case errors.As(err, &p):
		return p.Error()
	case errors.Is(err, context.DeadlineExceeded):
		return "no answer within " + output.Duration(timeout)
	case errors.Is(err, syscall.ECONNREFUSED):
		return "connection refused"
	}
	return err.Error()
}
