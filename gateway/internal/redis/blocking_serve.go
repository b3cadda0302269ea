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

// servedWaiter is the command of a waiter that has ended in an attempt.
type servedWaiter struct {
	waiter *waiter
	key    string
	result command.Result
}

// maxWaitersPerAttempt bounds the waiters of one attempt.
const maxWaitersPerAttempt = 256

// errRetryWithFewerWaiters says that an attempt has failed, perhaps because of a waiter's command. Nothing was written.
var errRetryWithFewerWaiters = errors.New("the attempt must run again with fewer waiters")

// serveWaiters runs an attempt that only serves the waiters of a key.
func (s *Server) serveWaiters(key string) error {
	return s.executeTasks([]*task{{keyAccesses: []keyAccess{{key, command.ReadsMeta | command.ReadsValue}}, mayWrite: true}})
}

// serveReadyKeys serves the waiters of the keys in at.readyKeys. Their commands can add more keys.
func (at *attempt) serveReadyKeys() error {
	for i := 0; i < len(at.readyKeys); i++ {
		if err := at.serveKeyWaiters(at.readyKeys[i]); err != nil {
			return err
		}
	}
	at.readyKeys = at.readyKeys[:0]
	return nil
}

func (at *attempt) serveKeyWaiters(key string) (err error) {
	var last *waiter
	for served := false; ; {
		var next *waiter
		if err == nil {
			next = at.waiters.Claim(at, key, last, at.keyStates[key].entry == nil)
		}
		if last != nil && !served {
			at.waiters.Release(last)
		}
		switch {
		case next == nil:
			return err
		case len(at.servedWaiters) >= at.hints.maxWaiters || at.memory.Used() > at.answerByteLimit()/4 && len(at.servedWaiters) > 0:
			at.waiters.Release(next)
			at.unservedKeys = append(at.unservedKeys, key)
			return nil
		}
		last = next
		at.servedWaiters = append(at.servedWaiters, servedWaiter{waiter: next, key: key}) // from now on, the end of the attempt releases it
		s := &at.servedWaiters[len(at.servedWaiters)-1]
		served, err = at.resumeWaiter(s)
		if !served {
			at.servedWaiters = at.servedWaiters[:len(at.servedWaiters)-1]
		}
	}
}

// resumeWaiter runs the command of a waiter, and reports whether that ends the wait.
func (at *attempt) resumeWaiter(s *servedWaiter) (served bool, err error) {
	b := &s.waiter.Command
	if socket.PeerClosed(b.socket) {
		return false, nil
	}
	rights, err := b.caller.Rights()
	var uses []keyAccess
	if err == nil {
		uses, err = authorizeKeys(b.spec, b.Args, b.db, rights)
	}
	if err != nil {
		s.result.Answer = errorAnswer(err)
		return true, nil
	}
	uses = slices.DeleteFunc(uses, func(u keyAccess) bool { // the other keys for which it waits
		return u.key != s.key && slices.ContainsFunc(b.Keys, func(name string) bool { return b.db.StoredKey(name) == u.key })
	})
	if target := uses[len(uses)-1].key; at.keyStates[target] == nil && at.anyPartitionOffline([]string{target}) {
		at.unservedKeys = append(at.unservedKeys, s.key)
		at.waiterPartitionOffline = true
		return false, nil
	}
	s.result, err = at.applyCommand(operation{b.spec, b.Args, b.db, rights, uses}, new(s.key[len(b.db):]))
	if limit, ok := errors.AsType[*limitError](err); ok && !limit.wholeAttempt {
		s.result, err = command.Result{Answer: errorAnswer(err)}, nil
	}
	if err == nil && s.result.Wait == nil {
		at.poppedElement = at.poppedElement || b.spec.Writes()
		err = at.chargeMemory(s.result.Answer.Size())
	}
	return err != nil || s.result.Wait == nil, err
}

// releaseServedWaiters lets the waiters of a pass that does not count continue to wait.
func (at *attempt) releaseServedWaiters() {
	for i := range at.servedWaiters {
		at.waiters.Release(at.servedWaiters[i].waiter)
	}
	at.servedWaiters = nil
}

// finishServedWaiters gives the waiters the outcome of the attempt, and returns the error for the attempt's own tasks.
func (at *attempt) finishServedWaiters(tasks []*task, err error) error {
	served := at.servedWaiters
	lasting := len(served) > 0 && err != nil && !isOutcomeUnknown(err) && !isTransient(err)
	own := slices.ContainsFunc(tasks, func(t *task) bool { return len(t.steps) > 0 })
	switch {
	case errors.Is(err, errWatchFailed), errors.Is(err, errRetryAsBulk), errors.Is(err, errRetryWithMoreKeys):
	case lasting && own:
		at.hints.maxWaiters, err = 0, errRetryWithFewerWaiters
	case lasting && at.hints.maxWaiters > 1:
		at.hints.maxWaiters, err = 1, errRetryWithFewerWaiters
	case err == nil || isOutcomeUnknown(err) || lasting:
		for i := range served {
			at.waiters.Complete(served[i].waiter, waiters.Outcome{Served: true, Result: served[i].result, Err: err})
		}
		at.servedWaiters = nil
	}
	at.releaseServedWaiters()
	if err != nil {
		for i := range served {
			at.waiters.Wake(served[i].key)
		}
	}
	if at.waiterPartitionOffline && !own && err == nil {
		return errWaitedTooLong // the next attempt then follows after a pause
	}
	for _, key := range at.unservedKeys {
		at.waiters.Wake(key)
	}
	return err
}
