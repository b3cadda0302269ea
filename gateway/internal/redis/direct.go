package redis

import (
	"context"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// direct runs tasks that one call of the client serves. Such a call needs no read, and cannot conflict. If done is false,
// nothing was written and the tasks need an attempt.
func (s *Server) direct(ctx context.Context, tasks []*task) (done bool, err error) {
	first := tasks[0].single()
	if first == nil || len(first.uses) != 1 || !tasks[0].writes || first.uses[0].key == layout.EmptyKey {
		return false, nil
	}
	key := resp.Bytes(first.uses[0].key)
	if sum, ok := sumOfIncrements(tasks); ok {
		return s.increment(ctx, key, sum, tasks)
	}
	if len(tasks) > 1 {
		return false, nil
	}
	if first.name == "del" || first.name == "unlink" {
		result, err := s.Client.Delete(ctx, key, client.WantExisted())
		tasks[0].answer = resp.Flag(result.Existed)
		s.sweeper.Replaced(first.uses[0].key, "")
		return true, err
	}
	if ttl, ok := first.spec.PlainTTL(first.args); ok {
		_, err := s.Client.Touch(ctx, key, time.Duration(ttl)*time.Millisecond)
		tasks[0].answer = resp.Flag(err == nil)
		if kverr.CodeOf(err) == kverr.NotFound {
			return true, nil
		}
		return true, err
	}
	return false, nil
}

// sumOfIncrements reports whether all tasks add to one key, in one direction. If their sum then fits the key, so does each
// number between.
func sumOfIncrements(tasks []*task) (sum int64, ok bool) {
	for _, t := range tasks {
		step := t.single()
		if step == nil {
			return 0, false
		}
		delta, ok := step.spec.Increment(step.args)
		if !ok || step.uses[0].key != tasks[0].uses[0].key || sum != 0 && (delta < 0) != (sum < 0) || (sum+delta < sum) != (delta < 0) {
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
		delta, _ := t.steps[0].spec.Increment(t.steps[0].args)
		n += delta
		t.answer = resp.Int(n)
	}
	return true, err
}
