package redis

import (
	"container/list"
	"sync"
	"time"
)

// tokenQuotas remembers, for each token, the keys of Kring's own that this gateway has stored for it. It is the bound on these keys
// for tokens that may not write. Without tokens, all clients share the account with the empty name.
type tokenQuotas struct {
	maxBytes int // the limit of each account
	lifetime time.Duration

	mu       sync.Mutex
	accounts map[string]*quotaAccount
}

type quotaAccount struct {
	order list.List // holds *quotaRecord, the oldest first
	byKey map[string]*list.Element
	bytes int
}

type quotaRecord struct {
	key, value string
	bytes      int
	expiresAt  time.Time
}

// recordOverheadBytes is what a record costs besides its value.
const recordOverheadBytes = 256

func newTokenQuotas(maxBytes int, lifetime time.Duration) *tokenQuotas {
	return &tokenQuotas{maxBytes: maxBytes, lifetime: lifetime, accounts: map[string]*quotaAccount{}}
}

// addEvicting adds or renews a record with a value. It returns the keys of the oldest records, which it has dropped to
// make room.
func (q *tokenQuotas) addEvicting(token, key, note string) (dropped []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	a := q.accountOf(token)
	a.put(&quotaRecord{key, note, len(note) + recordOverheadBytes, time.Now().Add(q.lifetime)})
	for a.bytes > q.maxBytes {
		dropped = append(dropped, a.remove(a.order.Front()))
	}
	return dropped
}

// tryAdd adds or renews the record of a value, unless the account has no room for it.
func (q *tokenQuotas) tryAdd(token, key string, bytes int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	a := q.accountOf(token)
	if a.byKey[key] == nil && a.bytes+bytes+recordOverheadBytes > q.maxBytes {
		return false
	}
	a.put(&quotaRecord{key: key, bytes: bytes + recordOverheadBytes, expiresAt: time.Now().Add(q.lifetime)})
	return true
}

// lookup returns the value of a record.
func (q *tokenQuotas) lookup(token, key string) (string, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e := q.accountOf(token).byKey[key]; e != nil {
		return e.Value.(*quotaRecord).value, true
	}
	return "", false
}

func (q *tokenQuotas) clear() {
	q.mu.Lock()
	defer q.mu.Unlock()
	clear(q.accounts)
}

// accountOf first drops all records that have expired. So the account of a deleted token ends too.
func (q *tokenQuotas) accountOf(token string) *quotaAccount {
	now := time.Now()
	for name, a := range q.accounts {
		for a.order.Len() > 0 && a.order.Front().Value.(*quotaRecord).expiresAt.Before(now) {
			a.remove(a.order.Front())
		}
		if a.order.Len() == 0 {
			delete(q.accounts, name)
		}
	}
	if q.accounts[token] == nil {
		q.accounts[token] = &quotaAccount{byKey: map[string]*list.Element{}}
	}
	return q.accounts[token]
}

func (a *quotaAccount) put(r *quotaRecord) {
	if old := a.byKey[r.key]; old != nil {
		a.remove(old)
	}
	a.byKey[r.key], a.bytes = a.order.PushBack(r), a.bytes+r.bytes
}

func (a *quotaAccount) remove(e *list.Element) (key string) {
	r := a.order.Remove(e).(*quotaRecord)
	delete(a.byKey, r.key)
	a.bytes -= r.bytes
	return r.key
}
