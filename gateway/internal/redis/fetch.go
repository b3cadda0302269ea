package redis

import (
	"context"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// prefetch reads in one request the keys that the tasks declare. It omits a key that is replaced before it is read.
func (v *view) prefetch(tasks []*task) error {
	var uses []use
	first, opens := map[string]command.Access{}, false
	for _, t := range tasks {
		for key := range t.watched {
			uses = append(uses, use{key: key})
		}
		for i := range t.steps {
			opens = opens || t.steps[i].script != nil
		}
		for _, u := range t.uses {
			opens = opens || u.access&command.Opens != 0
			if _, seen := first[u.key]; !seen {
				first[u.key] = u.access
				uses = append(uses, u)
			}
		}
	}
	if len(tasks) == 1 && tasks[0].steps != nil && tasks[0].steps[0].script != nil && len(first) > client.MaxAtomicOps {
		return nil // the script may use fewer keys than it declares, or catch the error
	}
	return v.fetch(uses, !opens)
}

// fetch gives each key a slot, and reads those that a command needs and the view does not know. With headOnly, no
// command of the view needs a value.
func (v *view) fetch(uses []use, headOnly bool) error {
	var added, missing []string
	for _, u := range uses {
		s := v.slots[u.key]
		if s == nil {
			s = &slot{}
			v.slots[u.key], v.bytes, added = s, v.bytes+len(u.key)+opBytes, append(added, u.key)
		}
		if u.access&command.Looks != 0 && !s.fetched && !s.changed && u.key != emptyKey {
			s.fetched, missing = true, append(missing, u.key)
		}
	}
	var err error = errTooManyKeys
	if v.operations() <= client.MaxAtomicOps {
		err = v.load(missing, headOnly)
	}
	if err != nil { // a script can catch a limit, and continue
		for _, key := range missing {
			*v.slots[key] = slot{}
		}
		for _, key := range added {
			delete(v.slots, key)
			v.bytes -= len(key) + opBytes
		}
	}
	return err
}

func (v *view) load(keys []string, headOnly bool) error {
	if len(keys) == 0 {
		return nil
	}
	v.reads++
	began := time.Now()
	results, err := v.read(keys, headOnly)
	v.waited += time.Since(began)
	if kverr.CodeOf(err) == kverr.ValueTooLarge {
		return &limitError{message: kverr.As(err).Message, ofView: true}
	}
	if err != nil {
		return ofRead(err)
	}
	for i := range results {
		r := &results[i]
		if kverr.CodeOf(r.Err) == kverr.NotFound {
			continue
		}
		if r.Err != nil {
			return ofRead(r.Err)
		}
		value, s := resp.Text(r.Value.Value), v.slots[keys[i]]
		if err := v.take(command.MemoryOf(r.Attributes.ContentType, value)); err != nil {
			return err
		}
		var expiry command.Expiry
		if !r.Attributes.Expires.IsZero() {
			expiry = command.Expiry{At: r.Attributes.Expires.UnixMilli(), Left: max(r.TTL.Milliseconds(), 1)}
		}
		s.entry, s.version = command.Stored(r.Attributes.ContentType, value, expiry, &r.Attributes), r.Version
	}
	return nil
}

// read returns the keys as they were at one moment.
func (v *view) read(keys []string, headOnly bool) ([]client.OpResult, error) {
	if len(keys) > 1 || v.reservation != 0 {
		return v.readAtomic(v.ctx, keys, client.Reserve(v.reservation))
	}
	results := make([]client.OpResult, 1)
	if r := &results[0]; headOnly {
		r.Value, r.Err = v.Client.Head(v.ctx, resp.Bytes(keys[0]))
	} else {
		r.Value, r.Err = v.Client.Get(v.ctx, resp.Bytes(keys[0]))
	}
	return results, nil
}

func (s *Server) readAtomic(ctx context.Context, keys []string, options ...client.Option) ([]client.OpResult, error) {
	done, err := s.AwaitRead(ctx, len(keys))
	if err != nil {
		return nil, err
	}
	defer done()
	ops := make([]client.Op, len(keys))
	for i, key := range keys {
		ops[i] = client.Op{Kind: client.OpGet, Key: resp.Bytes(key)}
	}
	return s.Client.Atomic(ctx, ops, options...)
}
