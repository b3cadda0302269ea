package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/proto/kverr"
)

// expiryWorkload writes keys that expire, and reads them before and after their expiry.
type expiryWorkload struct {
	*workloadEnv
	allClients        []*expiringClient
	earlyExpiryCheck  *checkRecorder
	staysExpiredCheck *checkRecorder
}

// expiringClient owns the keys PREFIXexpiring/NUMBER/0, 1, … and reads up to maxLiveKeysPerClient of them in random
// order.
type expiringClient struct {
	workload    *expiryWorkload
	id          int
	random      *rand.Rand
	keysCreated int
	liveKeys    []*expiringKey

	mu          sync.Mutex
	expiredKeys []string // keys that were seen absent
}

type expiringKey struct {
	name                 string
	ttl                  time.Duration
	callTime, returnTime time.Duration // start and end of the write
	writeAcked           bool
	touched              bool // the times are those of a touch, if that has succeeded
	seenPresent          bool // a read found the key
	absentReads          int  // reads that found the key absent
}

const (
	minTTL               = 500 * time.Millisecond
	maxTTL               = 4 * time.Second
	maxLiveKeysPerClient = 8
	// minAbsentReads is the number of reads that must find a key absent before another key replaces it.
	minAbsentReads = 5
	// maxExpiredKeysToAudit bounds the keys that a client keeps for the audit.
	maxExpiredKeysToAudit = 2000
	// maxClockSkew is the largest apparent difference between the clocks of members on one machine. Only rounding
	// causes it.
	maxClockSkew = 50 * time.Millisecond
	// maxExpiryDelay is how long after its expiry a key may still be readable. A primary's clock is never behind, but
	// its times are rounded.
	maxExpiryDelay     = 250 * time.Millisecond
	expiringValueBytes = 48
)

func newExpiryWorkload(s *workloadEnv, random *rand.Rand) *expiryWorkload {
	w := &expiryWorkload{
		workloadEnv: s, earlyExpiryCheck: newCheckRecorder("a key is readable until it expires", "reads"),
		staysExpiredCheck: newCheckRecorder("an expired key is never seen again", "reads"),
	}
	for n := range s.config.Expiring {
		w.allClients = append(w.allClients, &expiringClient{workload: w, id: n, random: rand.New(rand.NewPCG(random.Uint64(), uint64(n)))})
	}
	return w
}

func (w *expiryWorkload) clients() []client {
	all := make([]client, len(w.allClients))
	for i, c := range w.allClients {
		all[i] = c
	}
	return all
}

func (c *expiringClient) step(ctx context.Context) {
	if len(c.liveKeys) < maxLiveKeysPerClient {
		c.write(ctx)
		return
	}
	i := c.random.IntN(len(c.liveKeys))
	if k := c.liveKeys[i]; c.workload.optionWriter != nil && k.writeAcked && !k.touched && c.random.IntN(8) == 0 {
		c.touch(ctx, k)
		return
	}
	if c.readAndCheck(ctx, c.liveKeys[i]) {
		c.liveKeys = append(c.liveKeys[:i], c.liveKeys[i+1:]...)
	}
}

func (c *expiringClient) write(ctx context.Context) {
	w := c.workload
	c.keysCreated++
	k := &expiringKey{
		name:     fmt.Sprintf("%sexpiring/%d/%d", w.config.Prefix, c.id, c.keysCreated),
		ttl:      c.randomTTL(),
		callTime: w.clock.Now(),
	}
	value := bench.AppendValue(nil, []byte(k.name), uint64(c.keysCreated), expiringValueBytes)
	options := PutOptions{TTL: k.ttl}
	if w.optionWriter != nil && c.keysCreated%2 == 0 {
		options = PutOptions{Expires: w.clock.At(k.callTime + k.ttl)}
	}
	_, err := w.store.Put(ctx, k.name, value, options)
	k.returnTime = w.clock.Now()
	w.opCounter.record(kindExpiring, err, k.callTime)
	if o := outcomeOf(err); o != Failed {
		k.writeAcked = o == OK
		c.liveKeys = append(c.liveKeys, k)
	}
}

func (c *expiringClient) randomTTL() time.Duration {
	return (minTTL + time.Duration(c.random.Int64N(int64(maxTTL-minTTL)))).Truncate(time.Millisecond)
}

// touch gives a key a new time of expiry, which must not revive it.
func (c *expiringClient) touch(ctx context.Context, k *expiringKey) {
	w, ttl := c.workload, c.randomTTL()
	call := w.clock.Now()
	a, err := w.optionWriter.GetAndTouch(ctx, k.name, w.clock.At(call+ttl), "")
	w.opCounter.record(kindGetAndTouch, err, call)
	if err == nil {
		c.checkFoundKey(k, call, a)
	}
	if o := outcomeOf(err); o != Failed {
		k.touched, k.writeAcked = true, o == OK
		k.callTime, k.returnTime, k.ttl = call, w.clock.Now(), ttl
	}
}

// readAndCheck reads a key and checks the answer. It returns true once enough reads have found the key absent.
func (c *expiringClient) readAndCheck(ctx context.Context, k *expiringKey) bool {
	w := c.workload
	call := w.clock.Now()
	a, err := w.store.Get(ctx, k.name)
	now := w.clock.Now()
	w.opCounter.record(kindGet, err, call)
	switch {
	case err == nil:
		c.checkFoundKey(k, call, a)
		return false
	case kverr.CodeOf(err) != kverr.NotFound:
		return false
	}
	w.earlyExpiryCheck.addChecked(1)
	if k.writeAcked && now+maxClockSkew < k.callTime+k.ttl {
		w.earlyExpiryCheck.addViolation("key %q: written at %v to live %v, gone at %v on node %q", k.name, k.callTime, k.ttl, now, a.Node)
	}
	if !k.writeAcked && !k.seenPresent && now < k.returnTime+maxTTL+maxWriteApplyDelay {
		return false // the write may still be applied
	}
	k.absentReads++
	if k.absentReads < minAbsentReads {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.expiredKeys) < maxExpiredKeysToAudit {
		c.expiredKeys = append(c.expiredKeys, k.name)
	}
	return true
}

// maxWriteApplyDelay is the time after which a write of unknown outcome can no longer be applied.
const maxWriteApplyDelay = 30 * time.Second

func (c *expiringClient) checkFoundKey(k *expiringKey, call time.Duration, a Answer) {
	w := c.workload
	w.earlyExpiryCheck.addChecked(1)
	w.staysExpiredCheck.addChecked(1)
	k.seenPresent = true
	if _, err := bench.CheckValue([]byte(k.name), a.Value); err != nil {
		w.staysExpiredCheck.addViolation("%v", err)
	}
	switch {
	case k.absentReads > 0:
		w.staysExpiredCheck.addViolation("key %q: written at %v to live %v, was gone, and was read again at %v", k.name, k.callTime, k.ttl, call)
	case k.writeAcked && call > k.returnTime+k.ttl+maxExpiryDelay:
		w.staysExpiredCheck.addViolation("key %q: written by %v to live %v, still read at %v", k.name, k.returnTime, k.ttl, call)
	}
}

// audit reads the keys again that were seen absent.
func (w *expiryWorkload) audit(ctx context.Context) {
	reading := newWorkerPool(auditWorkers)
	for _, c := range w.allClients {
		names := c.expiredKeys
		for _, k := range c.liveKeys {
			if k.absentReads > 0 {
				names = append(names, k.name)
			}
		}
		for _, name := range names {
			reading.submit(func() { w.auditOne(ctx, name) })
		}
	}
	reading.wait()
}

func (w *expiryWorkload) auditOne(ctx context.Context, name string) {
	w.staysExpiredCheck.addChecked(1)
	switch a, err := readBack(ctx, w.store, name); {
	case err == nil:
		w.staysExpiredCheck.addViolation("key %q: was gone, and is there after healing, at version %d", name, a.Version)
	case kverr.CodeOf(err) != kverr.NotFound:
		w.staysExpiredCheck.addViolation("key %q: unreadable: %v", name, err)
	}
}

func (w *expiryWorkload) verdicts() []Verdict {
	return []Verdict{w.earlyExpiryCheck.result(), w.staysExpiredCheck.result()}
}
