package redis

import (
	"container/list"
	"sync"
	"time"
)

// ledger remembers, for each token, the keys of Kring's own that this gateway has stored for it. It is the bound on these keys
// for tokens that may not write. Without tokens, all clients share the account with the empty name.
type ledger struct {
	maxBytes int // of an account
	lifetime time.Duration

	mu       sync.Mutex
	accounts map[string]*account
}

type account struct {
	order list.List // of *record, the oldest first
	byKey map[string]*list.Element
	bytes int
}

type record struct {
	key, note string
	bytes     int
	ends      time.Time
}

// recordBytes is what a record costs besides its value.
const recordBytes = 256

func newLedger(maxBytes int, lifetime time.Duration) *ledger {
	return &ledger{maxBytes: maxBytes, lifetime: lifetime, accounts: map[string]*account{}}
}

// push adds or renews a record with a note. It returns the keys of the oldest records, which it has dropped to make room.
func (l *ledger) push(token, key, note string) (dropped []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.accountOf(token)
	a.put(&record{key, note, len(note) + recordBytes, time.Now().Add(l.lifetime)})
	for a.bytes > l.maxBytes {
		dropped = append(dropped, a.remove(a.order.Front()))
	}
	return dropped
}

// admit adds or renews the record of a value, unless the account has no room for it.
func (l *ledger) admit(token, key string, bytes int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.accountOf(token)
	if a.byKey[key] == nil && a.bytes+bytes+recordBytes > l.maxBytes {
		return false
	}
	a.put(&record{key: key, bytes: bytes + recordBytes, ends: time.Now().Add(l.lifetime)})
	return true
}

// note returns the note of a record.
func (l *ledger) note(token, key string) (string, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e := l.accountOf(token).byKey[key]; e != nil {
		return e.Value.(*record).note, true
	}
	return "", false
}

func (l *ledger) clear() {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.accounts)
}

// accountOf first drops all records that have expired. So the account of a deleted token ends too.
func (l *ledger) accountOf(token string) *account {
	now := time.Now()
	for name, a := range l.accounts {
		for a.order.Len() > 0 && a.order.Front().Value.(*record).ends.Before(now) {
			a.remove(a.order.Front())
		}
		if a.order.Len() == 0 {
			delete(l.accounts, name)
		}
	}
	if l.accounts[token] == nil {
		l.accounts[token] = &account{byKey: map[string]*list.Element{}}
	}
	return l.accounts[token]
}

func (a *account) put(r *record) {
	if old := a.byKey[r.key]; old != nil {
		a.remove(old)
	}
	a.byKey[r.key], a.bytes = a.order.PushBack(r), a.bytes+r.bytes
}

func (a *account) remove(e *list.Element) (key string) {
	r := a.order.Remove(e).(*record)
	delete(a.byKey, r.key)
	a.bytes -= r.bytes
	return r.key
}
