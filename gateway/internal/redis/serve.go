package redis

import (
	"errors"
	"slices"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/internal/socket"
)

// A view serves the waiters of a key before its own tasks, and after each task that changes the key. So waiters precede newer
// commands, as in Redis. A push and the pop of its waiter share one commit.

// service is the command of a waiter that has ended in a view.
type service struct {
	*waiter
	key    string
	result command.Result
}

// maxServed bounds the waiters of one view.
const maxServed = 256

// errServeFewer says that a view has failed, perhaps because of a waiter's command. Nothing was written.
var errServeFewer = errors.New("the view must run again with fewer waiters")

// serveAll serves the waiters of the keys in v.ready. Their commands can add more keys.
func (v *view) serveAll() error {
	for i := 0; i < len(v.ready); i++ {
		if err := v.serve(v.ready[i]); err != nil {
			return err
		}
	}
	v.ready = v.ready[:0]
	return nil
}

func (v *view) serve(key string) (err error) {
	var last *waiter
	for served := false; ; {
		var next *waiter
		if err == nil {
			next = v.waiters.claim(v, key, last, v.slots[key].entry == nil)
		}
		if last != nil && !served {
			v.waiters.release(last)
		}
		switch {
		case next == nil:
			return err
		case len(v.served) >= v.lessons.mostServed || v.memory.used > v.maxAnswer()/4 && len(v.served) > 0:
			v.waiters.release(next)
			v.unserved = append(v.unserved, key)
			return nil
		}
		last = next
		v.served = append(v.served, service{waiter: next, key: key}) // from now on, the end of the view releases it
		s := &v.served[len(v.served)-1]
		served, err = v.resume(s)
		if !served {
			v.served = v.served[:len(v.served)-1]
		}
	}
}

// resume runs the command of a waiter, and reports whether that ends the wait.
func (v *view) resume(s *service) (served bool, err error) {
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
	if target := uses[len(uses)-1].key; v.slots[target] == nil && v.anyOffline([]string{target}) {
		v.unserved = append(v.unserved, s.key)
		v.delayed = true
		return false, nil
	}
	s.result, err = v.apply(operation{s.spec, s.Args, s.db, rights, uses}, new(s.key[len(s.db):]))
	if limit, ok := errors.AsType[*limitError](err); ok && !limit.ofView {
		s.result, err = command.Result{Answer: answerOf(err)}, nil
	}
	if err == nil && s.result.Wait == nil {
		v.takes = v.takes || s.spec.Writes()
		err = v.take(s.result.Answer.Size())
	}
	return err != nil || s.result.Wait == nil, err
}

// releaseServed lets the waiters of a pass that does not count continue to wait.
func (v *view) releaseServed() {
	for i := range v.served {
		v.waiters.release(v.served[i].waiter)
	}
	v.served = nil
}

// endService gives the waiters the outcome of the view, and returns the error for the view's own tasks.
func (v *view) endService(tasks []*task, err error) error {
	served := v.served
	lasting := len(served) > 0 && err != nil && !uncertain(err) && !passing(err)
	own := slices.ContainsFunc(tasks, func(t *task) bool { return len(t.steps) > 0 })
	switch {
	case errors.Is(err, errWatchFailed):
	case lasting && own:
		v.lessons.mostServed, err = 0, errServeFewer
	case lasting && v.lessons.mostServed > 1:
		v.lessons.mostServed, err = 1, errServeFewer
	case err == nil || uncertain(err) || lasting:
		for i := range served {
			v.waiters.end(served[i].waiter, outcome{true, served[i].result, err})
		}
		v.served = nil
	}
	v.releaseServed()
	if err != nil {
		for i := range served {
			v.waiters.poke(served[i].key)
		}
	}
	if v.delayed && !own && err == nil {
		return errWaitedTooLong // so that the next view follows after a pause
	}
	for _, key := range v.unserved {
		v.waiters.poke(key)
	}
	return err
}
