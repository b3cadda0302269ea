package redis

import (
	"errors"
	"slices"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/waiters"
	"github.com/kringdb/kring/internal/socket"
)

// An attempt serves the waiters of a key before its own tasks, and after each task that changes the key. So waiters precede newer
// commands, as in Redis. A push and the pop of its waiter share one commit.

// service is the command of a waiter that has ended in an attempt.
type service struct {
	waiter *waiter
	key    string
	result command.Result
}

// maxServed bounds the waiters of one attempt.
const maxServed = 256

// errServeFewer says that an attempt has failed, perhaps because of a waiter's command. Nothing was written.
var errServeFewer = errors.New("the attempt must run again with fewer waiters")

// serveWaiters runs an attempt that only serves the waiters of a key.
func (s *Server) serveWaiters(key string) error {
	return s.perform([]*task{{uses: []use{{key, command.Looks | command.Opens}}, writes: true}})
}

// serveAll serves the waiters of the keys in at.ready. Their commands can add more keys.
func (at *attempt) serveAll() error {
	for i := 0; i < len(at.ready); i++ {
		if err := at.serve(at.ready[i]); err != nil {
			return err
		}
	}
	at.ready = at.ready[:0]
	return nil
}

func (at *attempt) serve(key string) (err error) {
	var last *waiter
	for served := false; ; {
		var next *waiter
		if err == nil {
			next = at.waiters.Claim(at, key, last, at.slots[key].entry == nil)
		}
		if last != nil && !served {
			at.waiters.Release(last)
		}
		switch {
		case next == nil:
			return err
		case len(at.served) >= at.lessons.mostServed || at.memory.Used() > at.maxAnswer()/4 && len(at.served) > 0:
			at.waiters.Release(next)
			at.unserved = append(at.unserved, key)
			return nil
		}
		last = next
		at.served = append(at.served, service{waiter: next, key: key}) // from now on, the end of the attempt releases it
		s := &at.served[len(at.served)-1]
		served, err = at.resume(s)
		if !served {
			at.served = at.served[:len(at.served)-1]
		}
	}
}

// resume runs the command of a waiter, and reports whether that ends the wait.
func (at *attempt) resume(s *service) (served bool, err error) {
	b := &s.waiter.Command
	if socket.Finished(b.socket) {
		return false, nil
	}
	rights, err := b.caller.Rights()
	var uses []use
	if err == nil {
		uses, err = usesOf(b.spec, b.Args, b.db, rights)
	}
	if err != nil {
		s.result.Answer = answerOf(err)
		return true, nil
	}
	uses = slices.DeleteFunc(uses, func(u use) bool { // the other keys for which it waits
		return u.key != s.key && slices.ContainsFunc(b.Keys, func(name string) bool { return b.db.NameOf(name) == u.key })
	})
	if target := uses[len(uses)-1].key; at.slots[target] == nil && at.anyOffline([]string{target}) {
		at.unserved = append(at.unserved, s.key)
		at.delayed = true
		return false, nil
	}
	s.result, err = at.apply(operation{b.spec, b.Args, b.db, rights, uses}, new(s.key[len(b.db):]))
	if limit, ok := errors.AsType[*limitError](err); ok && !limit.ofAttempt {
		s.result, err = command.Result{Answer: answerOf(err)}, nil
	}
	if err == nil && s.result.Wait == nil {
		at.takes = at.takes || b.spec.Writes()
		err = at.take(s.result.Answer.Size())
	}
	return err != nil || s.result.Wait == nil, err
}

// releaseServed lets the waiters of a pass that does not count continue to wait.
func (at *attempt) releaseServed() {
	for i := range at.served {
		at.waiters.Release(at.served[i].waiter)
	}
	at.served = nil
}

// endService gives the waiters the outcome of the attempt, and returns the error for the attempt's own tasks.
func (at *attempt) endService(tasks []*task, err error) error {
	served := at.served
	lasting := len(served) > 0 && err != nil && !uncertain(err) && !passing(err)
	own := slices.ContainsFunc(tasks, func(t *task) bool { return len(t.steps) > 0 })
	switch {
	case errors.Is(err, errWatchFailed), errors.Is(err, errBulk), errors.Is(err, errNextTry):
	case lasting && own:
		at.lessons.mostServed, err = 0, errServeFewer
	case lasting && at.lessons.mostServed > 1:
		at.lessons.mostServed, err = 1, errServeFewer
	case err == nil || uncertain(err) || lasting:
		for i := range served {
			at.waiters.End(served[i].waiter, waiters.Outcome{Served: true, Result: served[i].result, Err: err})
		}
		at.served = nil
	}
	at.releaseServed()
	if err != nil {
		for i := range served {
			at.waiters.Poke(served[i].key)
		}
	}
	if at.delayed && !own && err == nil {
		return errWaitedTooLong // so that the next attempt follows after a pause
	}
	for _, key := range at.unserved {
		at.waiters.Poke(key)
	}
	return err
}
