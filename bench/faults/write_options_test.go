package faults

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/proto/kverr"
)

// readAndWrite calls write with the entry of a key, once for each idempotency key.
func (s *fakeStore) readAndWrite(ctx context.Context, key, once string, write func(fakeEntry) Answer) (Answer, error) {
	if err := s.enter(ctx); err != nil {
		return Answer{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes++
	a, repeated := s.answers[once]
	if !repeated || s.flaw.repeatTwice {
		e, _ := s.look(key)
		if s.flaw.writesAfterReads {
			s.mu.Unlock()
			err := s.enter(ctx)
			s.mu.Lock()
			if err != nil {
				return Answer{}, err
			}
		}
		a = write(e)
	}
	if once != "" {
		s.answers[once] = a
	}
	switch {
	case s.sometimes(s.flaw.loseAnswers):
		return Answer{}, kverr.New(kverr.OutcomeUnknown, "")
	case a.Version == 0:
		return a, kverr.New(kverr.NotFound, "")
	}
	return a, nil
}

func (s *fakeStore) GetAndDelete(ctx context.Context, key, once string) (Answer, error) {
	return s.readAndWrite(ctx, key, once, func(e fakeEntry) Answer {
		delete(s.entries, key)
		return Answer{Value: e.value, Version: e.version}
	})
}

func (s *fakeStore) GetAndTouch(ctx context.Context, key string, expires time.Time, once string) (Answer, error) {
	return s.readAndWrite(ctx, key, once, func(e fakeEntry) Answer {
		if e.version == 0 {
			return Answer{}
		}
		if s.flaw.keepsExpiry {
			expires = e.expires
		}
		s.set(key, e.value, PutOptions{Expires: expires})
		return Answer{Value: e.value, Version: s.version}
	})
}

func (s *fakeStore) IncrementBoth(ctx context.Context, key, other, once string) (Answer, error) {
	add := func(key string, e fakeEntry) int64 {
		n, _ := strconv.ParseInt(string(e.value), 10, 64)
		s.set(key, strconv.AppendInt(nil, n+1, 10), PutOptions{})
		return n + 1
	}
	return s.readAndWrite(ctx, key, once, func(e fakeEntry) Answer {
		a := Answer{Version: 1, Number: add(key, e)}
		if !s.sometimes(s.flaw.halfTransactions) {
			a.OtherNumber = add(other, s.entries[other])
		}
		return a
	})
}

func TestFlawsOfWriteOptionsAreFound(t *testing.T) {
	const (
		registers = "registers are linearizable (Porcupine)"
		numbers   = "an increment's number is new and above those before"
	)
	for name, test := range map[string]struct {
		flaw flaw
		want []string
	}{
		"none":                     {flaw{}, nil},
		"lost answers are no flaw": {flaw{loseAnswers: true}, nil},
		"two steps":                {flaw{writesAfterReads: true}, []string{registers, numbers}},
		"a repeat runs again":      {flaw{repeatTwice: true}, []string{"a repeat gets the first answer"}},
		"half a transaction":       {flaw{halfTransactions: true}, []string{numbers}},
		"a touch has no effect":    {flaw{keepsExpiry: true}, []string{"a key is readable until it expires"}},
	} {
		t.Run(name, func(t *testing.T) {
			found := violated(t, test.flaw, 12*time.Second, LoadConfig{
				HotKeys: 1, EpochOperations: 60, Inserts: -1, Lists: -1, Counters: 3, WriteOptions: true,
			})
			require.Subset(t, found, test.want)
			require.Equal(t, test.want == nil, len(found) == 0, found)
		})
	}
}
