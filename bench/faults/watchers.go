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
	"github.com/kringdb/kring/internal/backoff"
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

// sendOnNewConn sends a request to any of the gateways, on a connection of its own.
func (r *REST) sendOnNewConn(ctx context.Context, method, target string, body io.Reader) (*http.Response, error) {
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
	answer, err := r.sendOnNewConn(ctx, http.MethodGet, "/v1/watch?"+query.Encode(), nil)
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

// watchWorkload puts and deletes keys, and watches them. Each client must see every acknowledged change in order, and
// end with the state of a listing. No fault loses the history of all replicas, so a reset is a violation, too. Only
// raised versions cause one. The watch must then send the present state, and continue from there.
type watchWorkload struct {
	*workloadEnv
	watcher                           Watcher
	allClients                        []*watchClient
	everyChangeCheck, finalStateCheck *checkRecorder
	wg                                sync.WaitGroup
}

// watchClient owns the keys PREFIXwatched/NUMBER/0, 1, …
type watchClient struct {
	workload   *watchWorkload
	id         int
	writes     int
	stop       context.CancelFunc
	renewsKeys atomic.Bool // it also renews its keys, and its watch must leave that out

	mu            sync.Mutex
	keys          map[string]*watchedKey
	position      string
	hasSynced     bool  // the watch has sent a synced event
	resyncing     bool  // it receives the present state after a reset
	lastStreamErr error // why the last stream ended
}

// watchedKey has the changes of a key. A change is the value of a put, or empty for a delete.
type watchedKey struct {
	ackedChanges, seenChanges []string
	lastSeenVersion           uint64
	unseenSinceReset          bool // the watch has not sent it since a reset
}

const (
	keysPerWatcher = 50
	// The streams of every second watcher end after shortWatchDuration, so that it resumes in the middle of faults.
	shortWatchDuration = 3 * time.Second
	watchAuditAttempts = 4 * readBackAttempts
	longWatchDuration  = 10 * time.Minute
)

func newWatchWorkload(s *workloadEnv, watcher Watcher) *watchWorkload {
	w := &watchWorkload{
		workloadEnv: s, watcher: watcher, everyChangeCheck: newCheckRecorder("a watch has every acknowledged change, in order", "changes"),
		finalStateCheck: newCheckRecorder("a watch ends with the state of a listing", "watches"),
	}
	for n := range s.config.Watchers {
		w.allClients = append(w.allClients, &watchClient{workload: w, id: n, keys: make(map[string]*watchedKey)})
	}
	return w
}

func (w *watchWorkload) clients() []client {
	all := make([]client, len(w.allClients))
	for i, c := range w.allClients {
		all[i] = c
	}
	return all
}

func (c *watchClient) prefix() string {
	return fmt.Sprintf("%swatched/%d/", c.workload.config.Prefix, c.id)
}

// keyState returns the changes of a key. mu must be held.
func (c *watchClient) keyState(name string) *watchedKey {
	if c.keys[name] == nil {
		c.keys[name] = &watchedKey{}
	}
	return c.keys[name]
}

func (c *watchClient) step(ctx context.Context) {
	if c.stop == nil {
		_, canRenew := c.workload.watcher.(renewer)
		c.renewsKeys.Store(canRenew && c.id%2 == 1)
		var watching context.Context
		watching, c.stop = context.WithCancel(ctx)
		c.workload.wg.Go(func() { c.watch(watching) })
	}
	name := c.prefix() + strconv.Itoa(c.writes%keysPerWatcher)
	c.mu.Lock()
	synced, k := c.hasSynced, c.keyState(name)
	exists := len(k.ackedChanges) > 0 && k.ackedChanges[len(k.ackedChanges)-1] != ""
	c.mu.Unlock()
	if !synced {
		return
	}
	c.writes++
	var err error
	call, value := c.workload.clock.Now(), ""
	if c.writes%7 == 0 && exists {
		_, err = c.workload.store.Delete(ctx, name)
	} else {
		value = strconv.Itoa(c.writes)
		_, err = c.workload.store.Put(ctx, name, []byte(value), PutOptions{})
	}
	c.workload.opCounter.record(kindPut, err, call)
	if err == nil {
		c.mu.Lock()
		k.ackedChanges = append(k.ackedChanges, value)
		c.mu.Unlock()
	}
	if err == nil && value != "" && c.renewsKeys.Load() {
		call = c.workload.clock.Now()
		c.workload.opCounter.record(kindPut, c.workload.watcher.(renewer).renew(ctx, name), call)
	}
}

// watch resumes one stream after the other.
func (c *watchClient) watch(ctx context.Context) {
	for backoff.Sleep(ctx, pollInterval) {
		stream, cancel := context.WithTimeout(ctx, [...]time.Duration{longWatchDuration, shortWatchDuration}[c.id%2])
		versions := make(map[string]uint64)
		err := c.runStream(stream, func(change Change) { c.recordChange(change, versions) })
		cancel()
		c.mu.Lock()
		c.lastStreamErr = err
		c.mu.Unlock()
	}
}

func (c *watchClient) runStream(ctx context.Context, take func(Change)) error {
	if !c.renewsKeys.Load() {
		return c.workload.watcher.Watch(ctx, c.prefix(), c.position, take)
	}
	err := c.workload.watcher.(renewer).watch(ctx, c.prefix(), c.position, true, take)
	c.renewsKeys.Store(!errors.Is(err, errors.ErrUnsupported)) // an older cluster
	return err
}

// recordChange records an event. Only a new stream may repeat changes, so versions has those of this stream.
func (c *watchClient) recordChange(change Change, versions map[string]uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if change.Position != "" {
		c.position = change.Position
	}
	switch change.Event {
	case "synced":
		c.hasSynced = true
		c.endResync()
	case "reset":
		clear(versions)
		if c.hasSynced && int64(c.workload.clock.Now()) >= c.workload.watchResetsAllowedUntil.Load() {
			c.workload.everyChangeCheck.addViolation("the watch of %q was reset at %v", c.prefix(), c.workload.clock.Now())
		}
		c.resyncing = true
		for _, k := range c.keys {
			k.unseenSinceReset = true
		}
	case "put", "delete":
		if change.Version <= versions[change.Key] {
			c.workload.everyChangeCheck.addViolation("key %q: version %d follows %d in one stream", change.Key, change.Version, versions[change.Key])
		}
		versions[change.Key], c.keyState(change.Key).unseenSinceReset = change.Version, false
		if k := c.keyState(change.Key); change.Version > k.lastSeenVersion {
			renewal := change.Event == "put" && len(k.seenChanges) > 0 && k.seenChanges[len(k.seenChanges)-1] == change.Value
			if renewal && c.renewsKeys.Load() && !c.resyncing {
				c.workload.everyChangeCheck.addViolation("key %q: version %d is only a renewal", change.Key, change.Version)
			}
			k.seenChanges, k.lastSeenVersion = append(k.seenChanges, change.Value), change.Version
		}
	}
}

// endResync forgets the changes from before a reset. Keys that the present state lacks were deleted. mu must be held.
func (c *watchClient) endResync() {
	if !c.resyncing {
		return
	}
	c.resyncing = false
	for _, k := range c.keys {
		k.ackedChanges = nil
		if k.unseenSinceReset {
			k.seenChanges = append(k.seenChanges, "")
		}
	}
}

// audit waits until each watch has caught up, and ends it.
func (w *watchWorkload) audit(ctx context.Context) {
	defer w.wg.Wait()
	for _, c := range w.allClients {
		missing, differs := c.checkAllChangesSeen(), c.compareWithListing(ctx)
		for n := 0; (missing != nil || differs != nil) && n < watchAuditAttempts &&
			backoff.Sleep(ctx, readBackRetryDelay); n++ {
			missing, differs = c.checkAllChangesSeen(), c.compareWithListing(ctx)
		}
		if c.stop != nil {
			c.stop()
		}
		w.everyChangeCheck.addChecked(uint64(c.writes))
		if missing != nil {
			w.everyChangeCheck.addViolation("%v", missing)
		}
		w.finalStateCheck.addChecked(1)
		if differs != nil {
			w.finalStateCheck.addViolation("%q: %v", c.prefix(), differs)
		}
	}
}

// checkAllChangesSeen returns an error unless the acknowledged changes were seen in their order. Others had an unknown
// outcome.
func (c *watchClient) checkAllChangesSeen() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, k := range c.keys {
		left := k.ackedChanges
		for _, value := range k.seenChanges {
			if len(left) > 0 && left[0] == value {
				left = left[1:]
			}
		}
		if len(left) > 0 {
			return fmt.Errorf("key %q: change %d of %d, to %q, was not seen in its place (last end of a stream: %s)",
				name, len(k.ackedChanges)-len(left)+1, len(k.ackedChanges), left[0], fmt.Sprint(c.lastStreamErr))
		}
	}
	return nil
}

// compareWithListing returns an error unless the watch has the keys of a listing, with their values.
func (c *watchClient) compareWithListing(ctx context.Context) error {
	listed, watched := make(map[string]string), make(map[string]string)
	for cursor, again := "", true; again; again = cursor != "" {
		names, next, err := c.workload.watcher.List(ctx, c.prefix(), cursor)
		cursor = next
		if err != nil {
			return err
		}
		for _, name := range names {
			a, err := c.workload.store.Get(ctx, name)
			listed[name] = string(a.Value)
			if err != nil {
				return err
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, k := range c.keys {
		if n := len(k.seenChanges); n > 0 && k.seenChanges[n-1] != "" {
			watched[name] = k.seenChanges[n-1]
		}
	}
	if !maps.Equal(listed, watched) {
		return fmt.Errorf("the listing has %v, the watch %v", listed, watched)
	}
	return nil
}

func (w *watchWorkload) verdicts() []Verdict {
	return []Verdict{w.everyChangeCheck.result(), w.finalStateCheck.result()}
}
