package web

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// The http backend of Terraform and OpenTofu locks its state with the methods LOCK and UNLOCK. Their body is a JSON object
// that describes the holder, with its ID. The lock of a key is an ordinary key beside it, which has that object as its value.
const (
	methodLock      = "LOCK"
	methodUnlock    = "UNLOCK"
	lockSuffix      = ".tflock"
	lockParameter   = "ID" // names the holder in a write
	maxLockBytes    = 64 << 10
	maxLockAttempts = 5 // bounds the retries while the lock changes between a read and a write
)

var errLockContended = kverr.Retry(kverr.Busy, time.Second, "the lock changes its holder too often")

// stateLock is the stored lock of a key.
type stateLock struct {
	client.Value // Version is 0 if the key is not locked
	id           string
}

// lockID returns the ID in the description of a holder; empty: it has none.
func lockID(description []byte) (id string, err error) {
	var holder struct {
		ID string `json:"ID"`
	}
	err = json.Unmarshal(description, &holder)
	return holder.ID, err
}

func lockKeyOf(key []byte) []byte { return slices.Concat(key, []byte(lockSuffix)) }

func (srv *Server) readLock(ctx context.Context, key []byte) (stateLock, error) {
	v, err := srv.core.Client.Get(ctx, lockKeyOf(key))
	if kverr.CodeOf(err) == kverr.NotFound {
		return stateLock{}, nil
	}
	id, _ := lockID(v.Value) // any other value is the lock of an unknown holder
	return stateLock{v, id}, err
}

// sendLockHolder answers 423. The body is the description of the holder, which Terraform shows to its user.
func sendLockHolder(x *exchange.Exchange, l *stateLock) {
	x.Outcome = "locked"
	x.AnswerWithType(http.StatusLocked, "application/json", l.Value.Value)
}

// checkLockHeaders refuses a TTL, because a lock never expires. It also refuses each condition but the method's own.
func checkLockHeaders(r *http.Request) error {
	if r.Method == methodUnlock {
		return checkConditionHeaders(r.Header, &client.Condition{IfExists: true})
	}
	return cmp.Or(checkTTLHeader(r.Header, 0), checkConditionHeaders(r.Header, &client.Condition{IfAbsent: true}))
}

// changeLock serves LOCK and UNLOCK. Both may be repeated. An UNLOCK without an ID removes any lock: Terraform's
// force-unlock sends that.
func (srv *Server) changeLock(x *exchange.Exchange, r *http.Request) error {
	m, err := parseMutation(x, r)
	if err := cmp.Or(err, checkLockHeaders(r)); err != nil {
		return err
	}
	body, release, err := x.ReadBodyUpTo(maxLockBytes, kverr.Newf(kverr.BadRequest, "a lock takes at most %d bytes", maxLockBytes))
	defer release()
	if err != nil {
		return err
	}
	id, err := lockID(body)
	locks := r.Method == methodLock
	if locks && id == "" || len(body) > 0 && err != nil {
		return kverr.Newf(kverr.BadRequest, `%s takes a JSON object with the ID of the holder, such as {"ID":"7f9c24e5","Who":"ann"}`, r.Method)
	}
	ctx, cancel, err := x.AwaitAdmission(m.timeout, 1)
	if err != nil {
		return err
	}
	defer cancel()
	for range maxLockAttempts {
		l, err := srv.readLock(ctx, m.key)
		switch held := l.Version != 0; {
		case err != nil:
			return err
		case held && id != "" && l.id != id:
			sendLockHolder(x, &l)
			return nil
		case locks && !held:
			_, err = srv.core.Client.Put(ctx, lockKeyOf(m.key), body, client.If(client.Condition{IfAbsent: true}),
				client.WithAttributes(client.Attributes{ContentType: "application/json"}), client.NoDefaultTTL())
		case !locks && held:
			_, err = srv.core.Client.Delete(ctx, lockKeyOf(m.key), client.If(client.Condition{IfVersions: []uint64{l.Version}}))
		}
		if kverr.CodeOf(err) == kverr.PreconditionFailed {
			continue
		}
		if err == nil {
			x.WriteHeader(http.StatusOK)
		}
		return err
	}
	return errLockContended
}

// writeUnlessLocked calls write, but answers 423 if a write with ID= meets the lock of another holder. Without a lock, the write
// is allowed: Terraform may keep its lock at another address. The body must have arrived, or a slow one would outlast the check.
func (srv *Server) writeUnlessLocked(ctx context.Context, x *exchange.Exchange, m *mutation, write func() error) error {
	id, given := m.query.Lookup(lockParameter)
	if !given {
		return write()
	}
	l, err := srv.readLock(ctx, m.key)
	switch {
	case err != nil:
		return err
	case l.Version == 0 || l.id == id:
		return write()
	}
	sendLockHolder(x, &l)
	return nil
}
