package sample

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/acked"
)

const (
	requestTimeout   = 15 * time.Second // longer than a gateway retries, so that a failure has the gateway's reason
	loadRetryDelay   = 500 * time.Millisecond
	writeNumberBytes = 8
)

// keyState is what the writer of a key knows of it. Writes of a key are numbered from 1. A write that has failed may still
// be applied, so the key may have any number from lastConfirmedWrite to lastSentWrite.
type keyState struct {
	lastSentWrite      uint64
	lastConfirmedWrite uint64 // the newest write that was acknowledged or read; 0: the key may have any value
	needsReadBack      bool   // no read has followed the newest acknowledged write
	loaded             bool
}

// writer sends the requests for the keys from to to, without the last.
type writer struct {
	*Traffic
	firstKey, endKey int
	stopSignal       <-chan struct{} // closed when the writer must stop
}

func key(i int) []byte { return fmt.Appendf(nil, "%s%05d", Prefix, i) }

// value returns the value of a write: its number, and then bytes that do not compress.
func (t *Traffic) value(i int, number uint64) []byte {
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[0:], t.seed)
	binary.BigEndian.PutUint64(seed[8:], uint64(i))
	binary.BigEndian.PutUint64(seed[16:], number)
	value := make([]byte, max(t.config.ValueBytes, writeNumberBytes))
	binary.BigEndian.PutUint64(value, number)
	_, _ = rand.NewChaCha8(seed).Read(value[writeNumberBytes:]) // never fails
	return value
}

// awaitTick waits for tick, and reports whether the writer may continue.
func (w *writer) awaitTick(tick <-chan time.Time) bool {
	select {
	case <-w.stopSignal:
		return false
	case <-tick:
		return !w.stopped()
	}
}

func (w *writer) stopped() bool {
	select {
	case <-w.stopSignal:
		return true
	default:
		return false
	}
}

// load writes each key once, as fast as the cluster answers.
func (w *writer) load(ctx context.Context) {
	for i := w.firstKey; i < w.endKey && !w.stopped(); {
		switch r := &w.keyStates[i]; {
		case r.loaded:
			i++
		case w.write(ctx, i):
			r.loaded = true
			w.loadedKeys.Add(1)
			w.checkKey(ctx, i)
		default:
			w.awaitTick(time.After(loadRetryDelay))
		}
	}
}

// run goes through the keys in a circle. It checks each, and overwrites about every other one.
func (w *writer) run(ctx context.Context) {
	pace := time.NewTicker(time.Second * time.Duration(w.config.Writers) / time.Duration(w.config.Rate))
	defer pace.Stop()
	for step := 0; w.endKey > w.firstKey && w.awaitNextRequest(ctx, pace.C); step++ {
		i := w.firstKey + step%(w.endKey-w.firstKey)
		if w.checkKey(ctx, i) && rand.N(2) == 0 && w.awaitNextRequest(ctx, pace.C) && w.write(ctx, i) && w.awaitNextRequest(ctx, pace.C) { //nolint:gosec // no secret
			w.checkKey(ctx, i)
		}
	}
}

// checkAll reads each key that has an acknowledged write. It gives up after a failure, because each may take seconds.
func (w *writer) checkAll(ctx context.Context) {
	for i := w.firstKey; i < w.endKey; i++ {
		if w.keyStates[i].lastConfirmedWrite > 0 && !w.checkKey(ctx, i) {
			return
		}
	}
}

// write sends the next write of a key, and reports whether it was acknowledged.
func (w *writer) write(ctx context.Context, i int) bool {
	r := &w.keyStates[i]
	r.lastSentWrite++
	limited, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := w.store.Put(limited, key(i), w.value(i, r.lastSentWrite), rest.PutOptions{})
	if !w.recordRequest(ctx, err) {
		return false
	}
	r.lastConfirmedWrite, r.needsReadBack = r.lastSentWrite, true
	w.ackedWrites.Add(1)
	return true
}

// checkKey reads a key and compares it with its record. It reports whether the cluster answered.
func (w *writer) checkKey(ctx context.Context, i int) bool {
	value, err := w.read(ctx, i)
	if !w.recordRequest(ctx, err) {
		return false
	}
	r := &w.keyStates[i]
	if r.needsReadBack {
		r.needsReadBack = false
		w.checkedWrites.Add(1)
	}
	if r.lastConfirmedWrite == 0 {
		return true
	}
	number, wrong := w.verifyValue(i, value)
	r.lastConfirmedWrite = number
	if wrong != "" {
		w.lostWrites.Add(1)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.lastLoss = fmt.Sprintf("%s %s", key(i), wrong)
	}
	return true
}

// verifyValue returns the number of the write that a key has. If the key must not have this value, it returns 0 and
// says why.
func (w *writer) verifyValue(i int, value []byte) (number uint64, wrong string) {
	if len(value) >= writeNumberBytes {
		number = binary.BigEndian.Uint64(value)
	}
	r, found := &w.keyStates[i], acked.ReadResult{Absent: value == nil, Version: number} // the numbers serve as versions
	if number == 0 || number > r.lastSentWrite || !bytes.Equal(value, w.value(i, number)) {
		found.ValueErr = errors.New("has a value that the sample traffic did not write")
	}
	switch verdict, why := acked.Classify(acked.Write{Outcome: acked.Acknowledged, Version: r.lastConfirmedWrite}, found); verdict {
	case acked.Verified:
		return number, ""
	case acked.Missing:
		return 0, "is absent"
	case acked.Older:
		return 0, fmt.Sprintf("has write %d instead of write %d", number, r.lastConfirmedWrite)
	default:
		return 0, why
	}
}

// read returns the value of a key, or nil if the key is absent.
func (w *writer) read(ctx context.Context, i int) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	answer, err := w.store.Get(ctx, key(i))
	if problem := (*rest.Problem)(nil); errors.As(err, &problem) && problem.Status == http.StatusNotFound {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	value, err := io.ReadAll(io.LimitReader(answer.Body, int64(w.config.ValueBytes)+writeNumberBytes+1))
	return value, errors.Join(err, answer.Body.Close())
}

// recordRequest counts a request, and reports whether it has succeeded. A request that Close has cut off does not count.
func (w *writer) recordRequest(ctx context.Context, err error) bool {
	if err != nil && ctx.Err() != nil {
		return false
	}
	w.requests.Add(1)
	if err == nil {
		return true
	}
	w.failedRequests.Add(1)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lastFailure = err.Error()
	return false
}
