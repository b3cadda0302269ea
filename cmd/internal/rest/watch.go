package rest

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/progress"
	"github.com/kringdb/kring/ring/client"
)

const (
	streamIdleTimeout = 35 * time.Second // a gateway sends something every 15 s, or 10 s later if it is stalled
	maxChangeBytes    = 64 << 20         // the size of a line with the largest value
	maxTrackedKeys    = 1 << 20          // keys whose versions a watch keeps to drop repeats
)

var (
	errStreamEnded = errors.New("the gateway has ended the stream")
	errStreamIdle  = fmt.Errorf("the gateway has sent nothing for %s", streamIdleTimeout)
)

// Watch calls onChange for every event of the watch that query describes. When a stream ends, Watch resumes it at the
// next gateway, and drops the changes that arrive again. It stops when ctx ends, onChange returns an error, a gateway
// returns an error that is not retryable, or the first request fails.
func (c *Client) Watch(ctx context.Context, query url.Values, onChange func(*api.Change) error) error {
	return c.WatchWithInterruptions(ctx, query, onChange, func(error) {})
}

// WatchWithInterruptions is Watch with a function that learns of interruptions. It gets the cause when one begins, and nil when the
// watch has resumed.
func (c *Client) WatchWithInterruptions(ctx context.Context, query url.Values, onChange func(*api.Change) error, onInterruption func(error)) error {
	w := newWatch(query, onChange)
	w.onInterruption = onInterruption
	for wait := (backoff.Backoff{Base: reconnectDelay, Max: reconnectDelay}); ; {
		err := c.watchOnce(ctx, w)
		var p *Problem
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case w.callbackErr != nil:
			return w.callbackErr
		case !w.accepted, errors.As(err, &p) && !p.Retryable && p.Status < http.StatusInternalServerError:
			return err
		case !w.interrupted:
			w.interrupted = true
			onInterruption(cmp.Or(err, errStreamEnded))
		}
		backoff.Sleep(ctx, wait.Next())
	}
}

// watch is the state of Watch between its streams.
type watch struct {
	query       url.Values
	onChange    func(*api.Change) error
	callbackErr error // the error that onChange returned
	accepted    bool  // a gateway has accepted the watch

	onInterruption func(error)
	interrupted    bool // onInterruption has got a cause, and no stream has made progress since
	lines          int  // the lines of this stream

	synced    bool // this stream has caught up
	resumable bool // a stream resumes at the position without a reset
	// The versions of the keys that changed since the last position, and in the interval before.
	recentVersions, previousVersions map[[2]string]uint64
	// priorStreamVersions has those versions of the streams before. A gateway that lags repeats them after any number of positions.
	priorStreamVersions map[[2]string]uint64
}

func newWatch(query url.Values, onChange func(*api.Change) error) *watch {
	return &watch{query: maps.Clone(query), onChange: onChange, recentVersions: map[[2]string]uint64{}}
}

// beginStream records that a gateway has accepted a stream.
func (w *watch) beginStream() {
	w.accepted, w.synced, w.lines = true, false, 0
	if w.priorStreamVersions == nil || len(w.priorStreamVersions) >= maxTrackedKeys {
		w.priorStreamVersions = map[[2]string]uint64{}
	}
	maps.Copy(w.priorStreamVersions, w.previousVersions)
	maps.Copy(w.priorStreamVersions, w.recentVersions)
}

func (c *Client) watchOnce(ctx context.Context, w *watch) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(streamIdleTimeout, cancel)
	defer silence.Stop()
	ctx = progress.WithListener(ctx, func() { silence.Reset(streamIdleTimeout) })
	response, err := c.Do(ctx, Request{ // a position may be too long for a URL
		Method: http.MethodPost, Path: api.WatchKeysPath, Body: []byte(w.query.Encode()),
		Header: http.Header{"Accept": {"application/x-ndjson"}, "Content-Type": {"application/x-www-form-urlencoded"}},
	})
	if err != nil {
		return err
	}
	defer response.Body.Close()
	defer c.skipGateway(response.Request.URL)
	w.beginStream()
	lines := bufio.NewScanner(response.Body)
	lines.Buffer(nil, maxChangeBytes)
	for lines.Scan() {
		silence.Stop()
		if err := w.handleLine(bytes.TrimSpace(lines.Bytes())); err != nil {
			return err
		}
		silence.Reset(streamIdleTimeout)
	}
	if ctx.Err() != nil {
		return errStreamIdle // or the caller's context has ended
	}
	return lines.Err()
}

func (w *watch) handleLine(text []byte) error {
	if len(text) == 0 {
		return nil
	}
	var change api.Change
	if err := json.Unmarshal(text, &change); err != nil {
		return fmt.Errorf("a line of the watch is cut off: %w", err)
	}
	if change.Event == api.ChangeError { // if it lasts, the next request gets it with its status
		return errors.New(change.Error)
	}
	w.lines++
	if w.interrupted && w.lines > 1 { // the first line only repeats the position
		w.interrupted = false
		w.onInterruption(nil)
	}
	switch {
	case change.Position != "":
		w.advancePosition(&change)
	case change.Key != nil:
		key := [2]string{change.Key.Key, change.KeyBase64}
		if change.Version <= max(w.recentVersions[key], w.previousVersions[key], w.priorStreamVersions[key]) {
			return nil
		}
		if w.resumable && len(w.recentVersions) < maxTrackedKeys {
			w.recentVersions[key] = change.Version
		}
	}
	w.callbackErr = w.onChange(&change)
	return w.callbackErr
}

// advancePosition records a position. Until a stream has caught up, its positions may lie before changes of an earlier
// stream.
func (w *watch) advancePosition(change *api.Change) {
	w.query.Set("since", change.Position)
	w.resumable = change.Position != api.NoPosition
	switch {
	case change.Event == api.ChangeReset:
		w.priorStreamVersions, w.previousVersions, w.recentVersions, w.synced = nil, nil, map[[2]string]uint64{}, false
	case change.Event == api.ChangeSynced:
		w.synced = true
	case w.synced, change.Event == api.ChangeStalled, client.Position(change.Position).Partial():
		w.previousVersions, w.recentVersions = w.recentVersions, map[[2]string]uint64{}
	}
}

// DecodeKeyValue returns the key and the value of a line.
func DecodeKeyValue(k *api.Key) (key, value []byte, err error) {
	key = []byte(k.Key)
	if k.KeyBase64 != "" {
		if key, err = FromBase64(k.KeyBase64); err != nil {
			return nil, nil, fmt.Errorf("the gateway sent the key %q: %w", k.KeyBase64, err)
		}
	}
	if k.Value != nil {
		return key, []byte(*k.Value), nil
	}
	value, err = FromBase64(k.ValueBase64)
	return key, value, err
}
