package redis

import (
	"errors"
	"slices"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/internal/socket"
)

// An attempt serves the waiters of a key before its own tasks, and after each task that changes the key. So waiters precede newer
// commands, as in Redis. A push and the pop of its waiter share one commit.

// service is the command of a waiter that has ended in an attempt.
type service struct {
	*waiter
	key    string
	result command.Result
}

// maxServed bounds the waiters of one attempt.
const maxServed = 256

// errServeFewer says that an attempt has failed, perhaps because of a waiter's command. Nothing was written.
var errServeFewer = errors.New("the attempt must run again with fewer waiters")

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
			next = at.waiters.claim(at, key, last, at.slots[key].entry == nil)
		}
		if last != nil && !served {
			at.waiters.release(last)
		}
		switch {
		case next == nil:
			return err
		case len(at.served) >= at.lessons.mostServed || at.memory.used > at.maxAnswer()/4 && len(at.served) > 0:
			at.waiters.release(next)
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
	if socket.Finished(s.socket) {
		return false, nil
	}
	rights, err := s.caller.Rights()
	var uses []use
	if err == nil {
		uses, err = usesOf(s.spec, s.Args, s.db, rights)
	}
	if err != nil {
		s.result.Answer = answerOf(err)
		return true, nil
	}
	uses = slices.DeleteFunc(uses, func(u use) bool { // the other keys for which it waits
		return u.key != s.key && slices.ContainsFunc(s.Keys, func(name string) bool { return s.db.nameOf(name) == u.key })
	})
	if target := uses[len(uses)-1].key; at.slots[target] == nil && at.anyOffline([]string{target}) {
		at.unserved = append(at.unserved, s.key)
		at.delayed = true
		return false, nil
	}
	s.result, err = at.apply(operation{s.spec, s.Args, s.db, rights, uses}, new(s.key[len(s.db):]))
	if limit, ok := errors.AsType[*limitError](err); ok && !limit.ofAttempt {
		s.result, err = command.Result{Answer: answerOf(err)}, nil
	}
	if err == nil && s.result.Wait == nil {
		at.takes = at.takes || s.spec.Writes()
		err = at.take(s.result.Answer.Size())
	}
	return err != nil || s.result.Wait == nil, err
}

// releaseServed lets the waiters of a pass that does not count continue to wait.
func (at *attempt) releaseServed() {
	for i := range at.served {
		at.waiters.release(at.served[i].waiter)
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
			at.waiters.end(served[i].waiter, outcome{true, served[i].result, err})
		}
		at.served = nil
	}
	at.releaseServed()
	if err != nil {
		for i := range served {
			at.waiters.poke(served[i].key)
		}
	}
	if at.delayed && !own && err == nil {
		return errWaitedTooLong // so that the next attempt follows after a pause
	}
	for _, key := range at.unserved {
		at.waiters.poke(key)
	}
	return err
}
