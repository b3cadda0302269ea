//go:build sim

package sim

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/ring/client"
)

// racingPrefix has no key with a TTL, because a standby expires keys by its own clock.
const racingPrefix = "rivals/"

// racingClients are clients that race, delete and are refused. Any request may fail, and may still take effect later.
type racingClients struct {
	*cluster
	overREST     []*rest.Client // one for each gateway
	overRedis    []*redis.Client
	overGo       *client.Client
	elements     []string        // elements of the collections, sorted
	renamed      map[string]bool // whether the rename of each key was acknowledged
	unread       *unreadKeys
	queue        *queue
	keysToDelete []string // keys that may have a collection
	stopped      bool
	running      []func()
}

// startRacingClients needs a whole cluster.
func (c *cluster) startRacingClients() *racingClients {
	r := &racingClients{cluster: c, overRedis: c.redisClients(), renamed: map[string]bool{}, unread: c.watchUnreadKeys()}
	for _, address := range c.gateways() {
		r.overREST = append(r.overREST, need(rest.New([]string{address})))
	}
	r.overGo = c.openClient()
	r.fillCollections()
	if c.security != nil || c.chance(40) { // some clusters stay without any token
		r.useRevokedToken()
	}
	r.inTurn(r.repeatAtOnce, r.rename, r.unread.write, r.raceUpdates)
	r.inTurn(r.raceScripts, r.raceWatches, r.raceInCollections, r.racePops)
	r.queue = r.newQueue()
	r.inTurn(r.queue.work)
	r.inTurn(r.liveShortly, r.liveShortly, r.liveShortly, r.discardCollection) //nolint:gocritic // three turns to one
	return r
}

// inTurn repeats the steps until the racing clients stop. Each call gets a new number.
func (r *racingClients) inTurn(steps ...func(n int)) {
	r.running = append(r.running, r.beside(func() {
		for n := 0; !r.stopped; n++ {
			steps[n%len(steps)](n)
			r.sleep(r.between(0, time.Second))
		}
	}))
}

func (r *racingClients) stop() {
	r.stopped = true
	for _, wait := range r.running {
		wait()
	}
}

// audit needs a whole cluster. p may be nil.
func (r *racingClients) audit(p *protection) {
	r.await("the collections are read", r.checkCollections)
	r.await("each renamed key has one name", r.brokenRename)
	r.await("counts and folders agree with the keys", r.wrongCount)
	r.queue.audit()
	r.unread.audit()
	r.deleteCollections()
	if p != nil {
		p.awaitSameKeys(racingPrefix)
	}
}

// race runs the sides 0 and 1 at about the same time.
func (r *racingClients) race(run func(side int)) {
	defer r.beside(func() { run(0) })()
	r.sleep(pick(r.world, 0, r.between(0, 5*time.Millisecond)))
	run(1)
}

// repeatAtOnce sends one increment twice, as a proxy that hedges does.
func (r *racingClients) repeatAtOnce(n int) {
	r.race(func(int) { r.incrementOnce(pick(r.world, r.overREST...), fmt.Sprint(racingPrefix, "once/", n)) })
}

// raceUpdates is raceClaims for the Go client.
func (r *racingClients) raceUpdates(n int) {
	keys, winners := [][]byte{fmt.Append(nil, racingPrefix, "a/", n), fmt.Append(nil, racingPrefix, "b/", n)}, 0
	r.race(func(side int) {
		won, err := ask(r.world, func(ctx context.Context) (won bool, err error) {
			err = r.overGo.Update(ctx, keys, func(read []client.OpResult) ([]client.Op, error) {
				won = errors.Is(read[1-side].Err, client.ErrNotFound)
				if !won {
					return nil, nil
				}
				return []client.Op{{Key: keys[side], Value: []byte("x")}}, nil
			})
			return won, err
		})
		if r.answered("Update", err) && won {
			winners++
		}
	})
	r.check(safety, winners < 2, "with Update, two clients have each found the other's key absent: %s", keys)
}

// incrementOnce always sends the same idempotency key, so the sum must stay 1.
func (c *cluster) incrementOnce(gateway *rest.Client, key string) {
	sum, err := ask(c.world, func(ctx context.Context) (int64, error) {
		sum, _, err := gateway.Incr(ctx, []byte(key), 1, 0, rest.Mutation{IdempotencyKey: "once"})
		return sum, err
	})
	if c.answered("an idempotency key", err) {
		c.check(safety, sum == 1, "one Idempotency-Key has incremented %s %d times", key, sum)
	}
}

// answered logs a failed request, and counts the others. So the totals of a search show a check that never runs.
func (w *world) answered(what string, err error) bool {
	if err != nil {
		w.logs.write(fmt.Sprintf("%8.3f   no check of %s: %v\n", time.Since(w.began).Seconds(), what, err))
		return false
	}
	w.outcome.Counts["checked "+what]++
	return true
}

func (c *cluster) transact(lines ...string) error {
	_, err := ask(c.world, func(ctx context.Context) (any, error) {
		return c.rest.Atomic(ctx, []byte(strings.Join(lines, "\n")), "")
	})
	return err
}

func putLine(key string) string { return fmt.Sprintf(`{"key":%q,"value":"x"}`, key) }

// rename deletes within a transaction. The first key's partition decides, so each line comes first at times.
func (r *racingClients) rename(n int) {
	key := fmt.Sprint(racingPrefix, "renamed/", n)
	if !r.answered("a key to rename", r.transact(putLine(key+"/old"))) {
		return
	}
	lines, first := []string{fmt.Sprintf(`{"op":"delete","key":"%s/old"}`, key), putLine(key + "/new")}, r.random.IntN(2)
	r.renamed[key] = r.answered("a rename", r.transact(lines[first], lines[1-first]))
}

// liveShortly puts and deletes a few keys at random, and never uses them again. So a standby that merges their changes
// wrongly stays different.
func (r *racingClients) liveShortly(n int) {
	for range 4 {
		key := fmt.Sprint(racingPrefix, "short/", n+r.random.IntN(4))
		op := client.Op{Kind: client.OpDelete, Key: []byte(key)}
		if r.chance(50) {
			op.Kind, op.Value = client.OpPut, fmt.Append(nil, r.random.Uint32())
		}
		if !r.answered("a short life", r.batch(op)[0].Err) {
			return
		}
	}
}

func (r *racingClients) batch(ops ...client.Op) []client.OpResult {
	return need(ask(r.world, func(ctx context.Context) ([]client.OpResult, error) {
		return r.overGo.Batch(ctx, ops), nil
	}))
}

func (r *racingClients) brokenRename() error {
	values, err := r.export(racingPrefix)
	if err != nil {
		return err
	}
	for key, acknowledged := range r.renamed {
		hasOld, hasNew := values[key+"/old"] != "", values[key+"/new"] != ""
		if hasOld == hasNew || acknowledged && hasOld {
			return fmt.Errorf("%s: old name: %t, new name: %t, acknowledged: %t", key, hasOld, hasNew, acknowledged)
		}
	}
	return nil
}

// wrongCount counts the renamed keys, and their folders. Each folder has one key.
func (r *racingClients) wrongCount() error {
	const prefix = racingPrefix + "renamed/"
	values, err := r.export(prefix)
	if err != nil {
		return err
	}
	for _, separator := range [][]byte{nil, []byte("/")} {
		count, err := ask(r.world, func(ctx context.Context) (uint64, error) {
			return r.overGo.CountKeys(ctx, client.Range{Prefix: []byte(prefix), Separator: separator})
		})
		if err != nil {
			return err
		}
		if count != uint64(len(values)) {
			return fmt.Errorf("with the separator %q, %d keys count as %d", separator, len(values), count)
		}
	}
	return nil
}

// useRevokedToken asks most often while a gateway starts, and may not know the tokens yet.
func (r *racingClients) useRevokedToken() {
	created := r.insist(words("token create revoked --replace --read %s", ledgerPrefix)).output
	_, secret, _ := strings.Cut(created, "kring_")
	options := rest.Options{Token: strings.Fields("kring_" + secret)[0]}
	r.insist(words("token revoke revoked"))
	for _, s := range r.of(identity.Gateway) {
		gateway := need(rest.NewWithOptions([]string{"http://" + s.address(httpPort)}, options))
		r.running = append(r.running, r.beside(func() {
			for ; !r.stopped; r.sleep(20 * time.Millisecond) {
				if s.run != nil && (time.Since(s.since) < 300*time.Millisecond || r.chance(1)) {
					r.checkRefused(s, gateway)
				}
			}
		}))
	}
}

func (r *racingClients) checkRefused(s *server, gateway *rest.Client) {
	a, err := ask(r.world, func(ctx context.Context) (rest.KeyResult, error) {
		return gateway.Get(ctx, []byte(ledgerPrefix+"0"))
	})
	if !r.check(safety, err != nil, "%s has accepted a revoked token", s) {
		must(a.Body.Close())
	}
	if _, refused := errors.AsType[*rest.Problem](err); refused {
		r.answered("a revoked token", nil)
	}
}

// Without faults, each racing client must get answers. Then the gateways restart.
func TestRacingClients(t *testing.T) {
	search(t, "sim-cluster TEST_FLAGS=-run=TestRacingClients", 1, func(w *world) {
		w.shrinkThresholds()
		w.secure()
		c := w.newCluster("", shape{Coordinators: 1, Nodes: 3, Gateways: 2, Partitions: 8, Replicas: 3, MinInSync: 2})
		p := c.protect(c.newLedger())
		c.observe()
		r := c.startRacingClients()
		p.interruptApplier()
		for _, what := range []string{
			"an idempotency key", "a rename", "an expiry", "a script", "WATCH", "a move of elements", "collections",
			"a revoked token", "Update", "BLPOP", "a listing of the queue", "a resumed watch", "a short life",
			"a discarded collection",
		} {
			c.await("checks of "+what, func() error {
				if count := w.outcome.Counts["checked "+what]; count < 5 {
					return fmt.Errorf("only %d", count)
				}
				return nil
			})
		}
		gateways := c.of(identity.Gateway)
		release := c.hold(gateways...)
		c.causes += len(gateways)
		c.restartTogether(gateways)
		release()
		c.heal()
		r.stop()
		r.audit(p)
		r.awaitNoPages()
		c.awaitFreeBudgets()
	})
}
