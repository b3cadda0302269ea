package faults

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/internal/system"
)

// Watcher is a Store that can watch keys.
type Watcher interface {
	Lister
	// Watch calls take for the events of one stream, until it or ctx ends. If since is empty, it begins with the present
	// state.
	Watch(ctx context.Context, prefix, since string, take func(Change)) error
}

// Change is one event of a watch.
type Change struct {
	Event    string `json:"event"`
	Key      string `json:"key"`
	Value    string `json:"value"`
	Version  uint64 `json:"version"`
	Position string `json:"position"`
}

// Watch implements Watcher. It uses any of the gateways.
func (r *REST) Watch(ctx context.Context, prefix, since string, take func(Change)) error {
	return r.watch(ctx, prefix, since, false, take)
}

// renewer is a Watcher that can renew keys, and leave the renewals out of a watch.
type renewer interface {
	renew(ctx context.Context, key string) error
	watch(ctx context.Context, prefix, since string, skipRenewals bool, take func(Change)) error
}

func (r *REST) renew(ctx context.Context, key string) error {
	_, err := r.send(ctx, bench.Request{Method: http.MethodPatch, Key: []byte(key), Query: "ttl=none"})
	return err
}

// open sends a request to any of the gateways, on a connection of its own.
func (r *REST) open(ctx context.Context, method, target string, body io.Reader) (*http.Response, error) {
	c := r.target.Config()
	request, err := http.NewRequestWithContext(ctx, method, c.Addresses[rand.IntN(len(c.Addresses))]+target, body)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", "application/x-ndjson")
	if c.Token != "" {
		request.Header.Set("Authorization", "Bearer "+c.Token)
	}
	transport := &http.Transport{TLSClientConfig: c.TLS, DisableKeepAlives: true, DialContext: system.Dialer(new(net.Dialer))}
	return transport.RoundTrip(request)
}

func (r *REST) watch(ctx context.Context, prefix, since string, skipRenewals bool, take func(Change)) error {
	query := url.Values{"prefix": {prefix}, "since": {since}, "initial": {"true"}, "values": {"true"}}
	if skipRenewals {
		query.Set("skip_renewals", "true")
	}
	answer, err := r.open(ctx, http.MethodGet, "/v1/watch?"+query.Encode(), nil)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode == http.StatusBadRequest || answer.StatusCode == http.StatusNotImplemented {
		return fmt.Errorf("the watch returned %s: %w", answer.Status, errors.ErrUnsupported)
	}
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("the watch returned %s", answer.Status)
	}
	for lines := json.NewDecoder(bufio.NewReader(answer.Body)); ; {
		var change Change
		if err := lines.Decode(&change); err != nil {
			return err
		}
		take(change)
	}
}

// watchers put and delete keys, and watch them. Each must see every acknowledged change in order, and end with the state
// of a listing. No fault loses the history of all replicas, so a reset is a violation, too. Only raised versions
// cause one. The watch must then send the present state, and continue from there.
type watchers struct {
	*shared
	watcher      Watcher
	all          []*watchClient
	every, final *findings
	running      sync.WaitGroup
}

// watchClient owns the keys PREFIXwatched/NUMBER/0, 1, …
type watchClient struct {
	w      *watchers
	number int
	writes int
	stop   context.CancelFunc
	renews atomic.Bool // it also renews its keys, and its watch must leave that out

	mu       sync.Mutex
	keys     map[string]*watchedKey
	position string
	synced   bool  // it has been
	resync   bool  // it receives the present state after a reset
	broken   error // why the last stream ended
}

// watchedKey has the changes of a key. A change is the value of a put, or empty for a delete.
type watchedKey struct {
	acknowledged, seen []string
	version            uint64 // of the last that was seen
	stale              bool   // the watch has not sent it since a reset
}

const (
	watchedKeys = 50
	// The streams of every second watcher end after watchBriefly, so that it resumes in the middle of faults.
	watchBriefly  = 3 * time.Second
	watchAttempts = 4 * readBackAttempts // of the audit
	watchLong     = 10 * time.Minute
)

func newWatchers(s *shared, watcher Watcher) *watchers {
	w := &watchers{
		shared: s, watcher: watcher, every: newFindings("a watch has every acknowledged change, in order", "changes"),
		final: newFindings("a watch ends with the state of a listing", "watches"),
	}
	for n := range s.config.Watchers {
		w.all = append(w.all, &watchClient{w: w, number: n, keys: make(map[string]*watchedKey)})
	}
	return w
}

func (w *watchers) clients() []client {
	all := make([]client, len(w.all))
	for i, c := range w.all {
		all[i] = c
	}
	return all
}

func (c *watchClient) prefix() string {
	return fmt.Sprintf("%swatched/%d/", c.w.config.Prefix, c.number)
}

// key returns the changes of a key. mu must be held.
func (c *watchClient) key(name string) *watchedKey {
	if c.keys[name] == nil {
		c.keys[name] = &watchedKey{}
	}
	return c.keys[name]
}

func (c *watchClient) step(ctx context.Context) {
	if c.stop == nil {
		_, canRenew := c.w.watcher.(renewer)
		c.renews.Store(canRenew && c.number%2 == 1)
		var watching context.Context
		watching, c.stop = context.WithCancel(ctx)
		c.w.running.Go(func() { c.watch(watching) })
	}
	name := c.prefix() + strconv.Itoa(c.writes%watchedKeys)
	c.mu.Lock()
	synced, k := c.synced, c.key(name)
	exists := len(k.acknowledged) > 0 && k.acknowledged[len(k.acknowledged)-1] != ""
	c.mu.Unlock()
	if !synced {
		return
	}
	c.writes++
	var err error
	call, value := c.w.clock.Now(), ""
	if c.writes%7 == 0 && exists {
		_, err = c.w.store.Delete(ctx, name)
	} else {
		value = strconv.Itoa(c.writes)
		_, err = c.w.store.Put(ctx, name, []byte(value), PutOptions{})
	}
	c.w.tally.count(kindPut, err, call)
	if err == nil {
		c.mu.Lock()
		k.acknowledged = append(k.acknowledged, value)
		c.mu.Unlock()
	}
	if err == nil && value != "" && c.renews.Load() {
		call = c.w.clock.Now()
		c.w.tally.count(kindPut, c.w.watcher.(renewer).renew(ctx, name), call)
	}
}

// watch resumes one stream after the other.
func (c *watchClient) watch(ctx context.Context) {
	for pause(ctx, askPause) {
		stream, cancel := context.WithTimeout(ctx, [...]time.Duration{watchLong, watchBriefly}[c.number%2])
		versions := make(map[string]uint64)
		err := c.stream(stream, func(change Change) { c.take(change, versions) })
		cancel()
		c.mu.Lock()
		c.broken = err
		c.mu.Unlock()
	}
}

func (c *watchClient) stream(ctx context.Context, take func(Change)) error {
	if !c.renews.Load() {
		return c.w.watcher.Watch(ctx, c.prefix(), c.position, take)
	}
	err := c.w.watcher.(renewer).watch(ctx, c.prefix(), c.position, true, take)
	c.renews.Store(!errors.Is(err, errors.ErrUnsupported)) // an older cluster
	return err
}

// take records an event. Only a new stream may repeat changes, so versions has those of this stream.
func (c *watchClient) take(change Change, versions map[string]uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if change.Position != "" {
		c.position = change.Position
	}
	switch change.Event {
	case "synced":
		c.synced = true
		c.endResync()
	case "reset":
		clear(versions)
		if c.synced && int64(c.w.clock.Now()) >= c.w.resetsUntil.Load() {
			c.w.every.violation("the watch of %q was reset at %v", c.prefix(), c.w.clock.Now())
		}
		c.resync = true
		for _, k := range c.keys {
			k.stale = true
		}
	case "put", "delete":
		if change.Version <= versions[change.Key] {
			c.w.every.violation("key %q: version %d follows %d in one stream", change.Key, change.Version, versions[change.Key])
		}
		versions[change.Key], c.key(change.Key).stale = change.Version, false
		if k := c.key(change.Key); change.Version > k.version {
			renewal := change.Event == "put" && len(k.seen) > 0 && k.seen[len(k.seen)-1] == change.Value
			if renewal && c.renews.Load() && !c.resync {
				c.w.every.violation("key %q: version %d is only a renewal", change.Key, change.Version)
			}
			k.seen, k.version = append(k.seen, change.Value), change.Version
		}
	}
}

// endResync forgets the changes from before a reset. Keys that the present state lacks were deleted. mu must be held.
func (c *watchClient) endResync() {
	if !c.resync {
		return
	}
	c.resync = false
	for _, k := range c.keys {
		k.acknowledged = nil
		if k.stale {
			k.seen = append(k.seen, "")
		}
	}
}

// audit waits until each watch has caught up, and ends it.
func (w *watchers) audit(ctx context.Context) {
	defer w.running.Wait()
	for _, c := range w.all {
		missing, differs := c.missing(), c.differs(ctx)
		for n := 0; (missing != nil || differs != nil) && n < watchAttempts && pause(ctx, readBackPause); n++ {
			missing, differs = c.missing(), c.differs(ctx)
		}
		if c.stop != nil {
			c.stop()
		}
		w.every.checked(uint64(c.writes))
		if missing != nil {
			w.every.violation("%v", missing)
		}
		w.final.checked(1)
		if differs != nil {
			w.final.violation("%q: %v", c.prefix(), differs)
		}
	}
}

// missing returns an error unless the acknowledged changes were seen in their order. Others had an unknown outcome.
func (c *watchClient) missing() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, k := range c.keys {
		left := k.acknowledged
		for _, value := range k.seen {
			if len(left) > 0 && left[0] == value {
				left = left[1:]
			}
		}
		if len(left) > 0 {
			return fmt.Errorf("key %q: change %d of %d, to %q, was not seen in its place (last end of a stream: %s)",
				name, len(k.acknowledged)-len(left)+1, len(k.acknowledged), left[0], fmt.Sprint(c.broken))
		}
	}
	return nil
}

// differs returns an error unless the watch has the keys of a listing, with their values.
func (c *watchClient) differs(ctx context.Context) error {
	listed, watched := make(map[string]string), make(map[string]string)
	for cursor, again := "", true; again; again = cursor != "" {
		names, next, err := c.w.watcher.List(ctx, c.prefix(), cursor)
		cursor = next
		if err != nil {
			return err
		}
		for _, name := range names {
			a, err := c.w.store.Get(ctx, name)
			listed[name] = string(a.Value)
			if err != nil {
				return err
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, k := range c.keys {
		if n := len(k.seen); n > 0 && k.seen[n-1] != "" {
			watched[name] = k.seen[n-1]
		}
	}
	if !maps.Equal(listed, watched) {
		return fmt.Errorf("the listing has %v, the watch %v", listed, watched)
	}
	return nil
}

func (w *watchers) verdicts() []Verdict { return []Verdict{w.every.result(), w.final.result()} }
