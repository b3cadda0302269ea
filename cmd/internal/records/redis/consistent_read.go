package redis

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
)

// This file proves that several answers about a key describe one state of it. Transactions prove that exactly. If a source refuses
// them, for lack of rights or of memory, the weaker proofs here take their place.

// errKeyChanged says that the answers about a key may describe several states.
var errKeyChanged = errors.New("the key has changed while it was read")

// anyPermanentlyRefused reports whether a server has refused one of the commands, and would refuse it again.
func anyPermanentlyRefused(commands ...*redis.Cmd) bool {
	return slices.ContainsFunc(commands, func(c *redis.Cmd) bool {
		return isServerError(c.Err()) && !isTransient(c.Err()) && !errors.Is(c.Err(), redis.Nil)
	})
}

// readIfUnchanged runs read, and returns errKeyChanged unless the key has stayed the same meanwhile.
func (s *scan) readIfUnchanged(ctx context.Context, name string, read func() error) error {
	if s.sink.OnRecord == nil { // a check stores nothing
		return read()
	}
	if s.primary.allowsWatch {
		// The empty transaction tests the rights.
		begin := []*redis.Cmd{command("multi"), command("exec"), command("watch", name)}
		if err := s.pipeline(ctx, begin...); err != nil {
			return err
		}
		s.primary.allowsWatch = !anyPermanentlyRefused(begin...)
		if s.primary.allowsWatch {
			if err := begin[2].Err(); err != nil {
				return err
			}
			return s.readUnderWatch(ctx, read)
		}
	}
	before, err := s.info(ctx)
	if err == nil {
		err = read()
	}
	if err != nil {
		return err
	}
	after, err := s.info(ctx)
	if err == nil && changeBetween(before.writeCounter(), after.writeCounter()) != Unchanged {
		return errKeyChanged
	}
	return err
}

// readUnderWatch runs read after a WATCH. The watch ends with its connection.
func (s *scan) readUnderWatch(ctx context.Context, read func() error) error {
	opened, exec := s.connectCount, command("exec")
	outcome := read()
	if isTransient(outcome) { // the scan ends, and closes the connection
		return outcome
	}
	// EXEC also ends the watch, which would abort the next transaction.
	if err := s.pipeline(ctx, command("multi"), exec); err != nil || outcome != nil {
		return cmp.Or(err, outcome)
	}
	if errors.Is(exec.Err(), redis.Nil) || s.connectCount != opened {
		return errKeyChanged
	}
	return exec.Err()
}

// keyState has the value of a key, and its expiry of the same moment.
type keyState struct {
	value   *redis.Cmd // the answer to readValueCommand
	expires time.Time
	err     error
}

// readStates reads small keys. Each has a transaction of its own, because those of a cluster must stay within one slot.
func (s *scan) readStates(ctx context.Context, keys []key) ([]keyState, error) {
	if !s.primary.allowsMulti {
		return s.readBetweenExpiries(ctx, keys)
	}
	commands := make([]*redis.Cmd, 0, 4*len(keys))
	for _, k := range keys {
		commands = append(commands, command("multi"), readValueCommand(k), s.expiryCommand(k.name), command("exec"))
	}
	asked := s.clusterNow()
	if err := s.pipeline(ctx, commands...); err != nil {
		return nil, err
	}
	states := make([]keyState, 0, len(keys))
	for c := range slices.Chunk(commands, 4) {
		if anyPermanentlyRefused(c[:3]...) || anyPermanentlyRefused(c[3]) && c[1].Err() == nil && c[2].Err() == nil {
			s.primary.allowsMulti = false
			return s.readStates(ctx, keys)
		}
		var p replyParser
		answers := p.list(c[3].Val(), 2)
		if err := cmp.Or(c[0].Err(), c[1].Err(), c[2].Err(), p.err(c[3])); err != nil {
			return nil, err
		}
		expires, err := s.parseExpiry(withReply(c[2], answers[1]), asked)
		states = append(states, keyState{withReply(c[1], answers[0]), expires, err})
	}
	return states, nil
}

// withReply gives a queued command its part of the answer to EXEC.
func withReply(c *redis.Cmd, answer any) *redis.Cmd {
	c.SetVal(answer)
	if err, failed := answer.(error); failed {
		c.SetErr(err)
	} else if answer == nil {
		c.SetErr(redis.Nil)
	}
	return c
}

// readBetweenExpiries asks for the expiry before and after each value. If both agree, the value has had that expiry.
func (s *scan) readBetweenExpiries(ctx context.Context, keys []key) ([]keyState, error) {
	commands := make([]*redis.Cmd, 0, 3*len(keys))
	for _, k := range keys {
		commands = append(commands, s.expiryCommand(k.name), readValueCommand(k), s.expiryCommand(k.name))
	}
	asked := s.clusterNow()
	if err := s.pipeline(ctx, commands...); err != nil {
		return nil, err
	}
	passed := time.Duration(0)
	if !s.primary.absoluteExpiries { // the remaining time shrinks
		passed = s.clusterNow().Sub(asked) + time.Millisecond
	}
	states := make([]keyState, 0, len(keys))
	for c := range slices.Chunk(commands, 3) {
		before, earlierErr := s.parseExpiry(c[0], asked)
		expires, err := s.parseExpiry(c[2], asked)
		if err == nil && (earlierErr != nil || before.Sub(expires).Abs() > passed) {
			err = errKeyChanged
		}
		states = append(states, keyState{c[1], expires, err})
	}
	return states, nil
}
