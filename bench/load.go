package bench

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/kringdb/kring/proto/kverr"
)

// LoadConfig describes a load phase, which writes every key once.
type LoadConfig struct {
	Target Target
	Keys   Keys
	// First is the number of the first key: the load writes the keys First to First+Keys.Count-1.
	First uint64
	// Stride scatters the order of the writes: it is the distance from one key to the next, modulo Keys.Count. The two
	// must have no common divisor. Default 1.
	Stride  uint64
	Sizes   Sizes  // sizes of values
	Seed    uint64 // determines the size of each value, if sizes differ
	Workers int    // default 64
	// Rate is the maximum number of writes a second; 0 means no limit.
	Rate float64
	// Attempts is the number of tries for one key before the load fails. Default 10.
	Attempts int
	// OnSecond, if not nil, is called once a second with the number of written keys.
	OnSecond func(written uint64)
}

// Loaded is the result of a load phase.
type Loaded struct {
	Keys    uint64        `json:"keys"`
	Bytes   uint64        `json:"bytes"` // total size of keys and values
	Elapsed time.Duration `json:"elapsed_ns"`
}

const loadAttempts = 10

// loadCounterBase is the base of the counters in the values of a load phase. It is above every counter that a workload
// reaches.
const loadCounterBase = 1 << 62

// Load writes each key once, with a value that CheckValue accepts. It returns when all writes are acknowledged, or with
// the first error that remains after the retries.
func Load(ctx context.Context, c LoadConfig) (Loaded, error) {
	if c.Target == nil || c.Keys.Count == 0 || c.Rate < 0 {
		return Loaded{}, errors.New("a load needs a target, at least one key and a rate of 0 or more")
	}
	c.Workers, c.Attempts = orDefault(c.Workers, 64), orDefault(c.Attempts, loadAttempts)
	start := time.Now()
	var written, bytes atomic.Uint64
	stop := everySecond(func() {
		if c.OnSecond != nil {
			c.OnSecond(written.Load())
		}
	})
	defer stop()
	limiter := rate.NewLimiter(rate.Limit(c.Rate), 1)
	if c.Rate == 0 {
		limiter.SetLimit(rate.Inf)
	}
	type state struct {
		key, value []byte
		seed       rand.PCG
	}
	perWorker := make([]state, c.Workers)
	err := forEachParallel(ctx, c.Keys.Count, c.Workers, func(ctx context.Context, worker int, i uint64) error {
		if err := limiter.Wait(ctx); err != nil {
			return kverr.As(context.Cause(ctx))
		}
		b := &perWorker[worker]
		high, low := bits.Mul64(i, max(c.Stride, 1))
		i = c.First + bits.Rem64(high, low, c.Keys.Count)
		b.seed.Seed(c.Seed, i)
		b.key = c.Keys.Append(b.key[:0], i)
		size := c.Sizes.next(rand.New(&b.seed))
		b.value = appendValue(b.value[:0], b.key, loadCounterBase+i, size, c.Sizes.Compressible)
		err := retry(ctx, c.Attempts, func() error {
			_, err := c.Target.Put(ctx, b.key, b.value)
			return err
		})
		if err != nil {
			return fmt.Errorf("load key %q: %w", b.key, err)
		}
		written.Add(1)
		bytes.Add(uint64(len(b.key) + len(b.value)))
		return nil
	})
	return Loaded{Keys: written.Load(), Bytes: bytes.Load(), Elapsed: time.Since(start)}, err
}

// Thin deletes all keys but the first of each every.
func Thin(ctx context.Context, t Target, keys Keys, every uint64, workers int) error {
	return forEachParallel(ctx, keys.Count, workers, func(ctx context.Context, _ int, i uint64) error {
		if i%every == 0 {
			return nil
		}
		key := keys.Append(nil, i)
		err := retry(ctx, loadAttempts, func() error {
			_, err := t.Delete(ctx, key)
			return err
		})
		if err != nil {
			return fmt.Errorf("delete key %q: %w", key, err)
		}
		return nil
	})
}

func orDefault(v, d int) int {
	if v <= 0 {
		return d
	}
	return v
}

// everySecond calls f once a second until stop is called. stop waits for a running call of f.
func everySecond(f func()) (stop func()) {
	done, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		ticker := time.NewTicker(time.Second)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				f()
			case <-done:
				return
			}
		}
	}()
	return func() { close(done); <-ended }
}
