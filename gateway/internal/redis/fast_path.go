package redis

import (
	"context"
	"hash/crc32"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// tryFastPath runs tasks that one call of the client serves. Such a call needs no read, and cannot conflict. If done is false,
// nothing was written and the tasks need an attempt.
func (s *Server) tryFastPath(ctx context.Context, tasks []*task) (done bool, err error) {
	first := tasks[0].singleKeyCommand()
	if first == nil || len(first.keyAccesses) != 1 || !tasks[0].mayWrite || first.keyAccesses[0].key == layout.EmptyKey {
		return false, nil
	}
	key := resp.Bytes(first.keyAccesses[0].key)
	if sum, ok := sumOfIncrements(tasks); ok {
		return s.increment(ctx, key, sum, tasks)
	}
	if len(tasks) > 1 {
		return false, nil
	}
	if first.name == "del" || first.name == "unlink" {
		result, err := s.Client.Delete(ctx, key, client.WantExisted())
		tasks[0].answer = resp.BoolInt(result.Existed)
		s.sweeper.RecordReplacement(first.keyAccesses[0].key, "")
		return true, err
	}
	if ttl, ok := first.spec.PlainTTL(first.args); ok {
		_, err := s.Client.Touch(ctx, key, time.Duration(ttl)*time.Millisecond)
		tasks[0].answer = resp.BoolInt(err == nil)
		if kverr.CodeOf(err) == kverr.NotFound {
			return true, nil
		}
		return true, err
	}
	if set, ok := first.spec.ConditionalSet(first.args); ok {
		return s.setIf(ctx, first.keyAccesses[0].key, &set, tasks[0])
	}
	return false, nil
}

const (
	// maxConditionalBytes bounds the value that a failed condition has sent in vain.
	maxConditionalBytes = 4 << 10
	// After a failed condition, the keys of its bucket are read first for failedConditionLifetime. Clients poll a
	// contended lock, and a read is cheaper than a refused write: it can stay in the zone, and waits for no writes.
	conditionBuckets        = 2048
	failedConditionLifetime = 5 * time.Second
)

// setIf lets the primary check the condition of a SET. Where only reads work, such as on a full disk, it leaves the
// command to an attempt, because a failed condition must still get its answer.
func (s *Server) setIf(ctx context.Context, key string, set *command.ConditionalSet, t *task) (done bool, err error) {
	bucket := crc32.ChecksumIEEE(resp.Bytes(key)) % conditionBuckets
	large := len(set.Value) > min(maxConditionalBytes, int(s.Limits.MaxValueBytes))
	if large || s.failedSets.has(bucket) || s.anyPartitionOffline([]string{key}) {
		return false, nil
	}
	_, err = s.Client.Put(ctx, resp.Bytes(key), resp.Bytes(set.Value),
		client.If(client.Condition{IfExists: set.IfExists, IfAbsent: !set.IfExists}),
		client.TTL(time.Duration(set.TTLMillis)*time.Millisecond))
	switch {
	case err == nil:
		t.answer = set.Stored
		s.sweeper.RecordReplacement(key, "")
	case kverr.CodeOf(err) == kverr.PreconditionFailed:
		t.answer = set.Refused
		s.failedSets.add(bucket)
	default:
		return isOutcomeUnknown(err) || isTransient(err), err
	}
	return true, nil
}

// sumOfIncrements reports whether all tasks add to one key, in one direction. If their sum then fits the key, so does each
// number between.
func sumOfIncrements(tasks []*task) (sum int64, ok bool) {
	for _, t := range tasks {
		step := t.singleKeyCommand()
		if step == nil {
			return 0, false
		}
		delta, ok := step.spec.IncrementDelta(step.args)
		if !ok || step.keyAccesses[0].key != tasks[0].keyAccesses[0].key || sum != 0 && (delta < 0) != (sum < 0) || (sum+delta < sum) != (delta < 0) {
			return 0, false
		}
		sum += delta
	}
	return sum, true
}

func (s *Server) increment(ctx context.Context, key []byte, sum int64, tasks []*task) (done bool, err error) {
	n, _, err := s.Client.Incr(ctx, key, sum)
	if kverr.CodeOf(err) == kverr.NotANumber {
		return false, nil // an attempt finds Redis's error
	}
	n -= sum
	for _, t := range tasks {
		delta, _ := t.steps[0].spec.IncrementDelta(t.steps[0].args)
		n += delta
		t.answer = resp.Int(n)
	}
	return true, err
}
