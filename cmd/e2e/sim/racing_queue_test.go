//go:build sim

package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/folder"
	"github.com/kringdb/kring/ring/client"
)

// keyPresence is what the queue's client knows of a key. It puts no key twice, so a late request changes only unsure ones.
type keyPresence int

const (
	absent keyPresence = iota
	unsure
	present
)

// queue is one client that adds jobs below a prefix, and takes them from both ends and from the middle. That leaves
// runs of tombstones. Its listings, and a watch that it interrupts, must agree with its model.
type queue struct {
	*racingClients
	prefix string
	jobs   map[string]keyPresence

	position client.Position
	watched  map[string]bool // the keys that exist according to the watch
	awaited  map[string]bool // acknowledged puts whose event must come; nil: the watch reads the present state
}

func (r *racingClients) newQueue() *queue {
	prefix := racingPrefix + pick(r.world, "queue/", "{queue}/")
	return &queue{racingClients: r, prefix: prefix, jobs: map[string]keyPresence{}, watched: map[string]bool{}}
}

func (q *queue) work(n int) {
	if n%2 == 0 {
		q.add(n)
	} else {
		q.finish()
	}
	for _, reverse := range []bool{true, false} {
		q.answered("a listing of the queue", q.list(reverse))
	}
	if q.chance(30) {
		q.answered("a resumed watch", q.resumeWatch())
	}
}

func (q *queue) audit() {
	q.await("the queue is read", func() error { return errors.Join(q.list(true), q.list(false), q.resumeWatch()) })
}

// add puts a folder of jobs, and one job among the older ones.
func (q *queue) add(n int) {
	var ops []client.Op
	for i := range pick(q.world, 3, 8, 24) {
		group := n
		if i == 0 {
			group = q.random.IntN(n + 1)
		}
		key := fmt.Appendf(nil, "%s%04d/%d-%d", q.prefix, group, i, n)
		ops = append(ops, client.Op{Kind: client.OpPut, Key: key, Value: key})
	}
	q.apply(ops, present)
}

func (q *queue) apply(ops []client.Op, goal keyPresence) {
	results := q.batch(ops...)
	for i := range results {
		key := string(ops[i].Key)
		q.jobs[key], q.hotBytes = goal, q.hotBytes+200
		if results[i].Err != nil {
			q.jobs[key] = unsure
		} else if goal == present && q.awaited != nil {
			q.awaited[key] = true
		}
	}
}

// finish deletes a run of jobs.
func (q *queue) finish() {
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(q.jobs)), func(key string) bool { return q.jobs[key] != present })
	count := q.random.IntN(len(keys) + 1)
	first := pick(q.world, 0, len(keys)-count, (len(keys)-count)/2)
	var ops []client.Op
	for _, key := range keys[first : first+count] {
		ops = append(ops, client.Op{Kind: client.OpDelete, Key: []byte(key)})
	}
	q.apply(ops, absent)
}

// list checks a listing of a random kind.
func (q *queue) list(reverse bool) error {
	in := client.Range{Prefix: []byte(q.prefix), Reverse: reverse, Values: q.chance(30)}
	read := q.scan
	switch {
	case !reverse && q.chance(15):
		read = q.scanOverRedis
	case q.chance(25):
		read = q.scanOverREST
	default:
		in.Limit, in.Separator = pick(q.world, 0, 0, 1, 5), pick(q.world, nil, nil, []byte("/"))
	}
	found, err := read(in)
	if err == nil {
		wrong := q.compare(in, found)
		q.check(safety, wrong == nil, "a listing of the queue (reverse: %t): %v", reverse, wrong)
	}
	return err
}

// compare returns an error unless found has exactly the first names of the range, in order. It may have unsure ones.
func (q *queue) compare(in client.Range, found []string) error {
	rule, presences := folder.Rule{Separator: in.Separator, PrefixBytes: len(q.prefix)}, map[string]keyPresence{}
	for key, f := range q.jobs {
		name := string(rule.Before([]byte(key)))
		presences[name] = max(presences[name], f)
	}
	want := slices.DeleteFunc(slices.Sorted(maps.Keys(presences)), func(name string) bool {
		return presences[name] == absent || presences[name] == unsure && !slices.Contains(found, name)
	})
	if in.Reverse {
		slices.Reverse(want)
	}
	if in.Limit > 0 {
		want = want[:min(len(want), in.Limit)]
	}
	if !slices.Equal(found, want) {
		return fmt.Errorf("it has %d names for %d: %q instead of %q", len(found), len(want), found, want)
	}
	return nil
}

// scan returns the keys of a range. It appends a value that differs from its key.
func (r *racingClients) scan(in client.Range) ([]string, error) {
	return ask(r.world, func(ctx context.Context) (keys []string, _ error) {
		for item, err := range r.overGo.Scan(ctx, in) {
			if err != nil {
				return nil, err
			}
			key := string(item.Key)
			if in.Values && !item.Folder && string(item.Value) != key {
				key += "=" + string(item.Value)
			}
			keys = append(keys, key)
		}
		return keys, nil
	})
}

func (q *queue) scanOverREST(in client.Range) (keys []string, _ error) {
	query := url.Values{"prefix": {q.prefix}, "reverse": {fmt.Sprint(in.Reverse)}, "limit": {"15"}}
	return ask(q.world, func(ctx context.Context) ([]string, error) {
		for {
			var page api.Keys
			err := q.overREST[0].JSON(ctx, api.KeysPath, query, &page)
			for i := range page.Keys {
				keys = append(keys, page.Keys[i].Key)
			}
			if err != nil || page.Next == "" {
				return keys, err
			}
			query.Set("cursor", page.Next)
		}
	})
}

func (q *queue) scanOverRedis(client.Range) ([]string, error) {
	gateway := pick(q.world, q.overRedis...)
	return ask(q.world, func(ctx context.Context) (keys []string, _ error) {
		all := gateway.Scan(ctx, 0, q.prefix+"*", 0).Iterator()
		keys = slices.Collect(all.Vals(ctx))
		return keys, all.Err()
	})
}

// resumeWatch reads the changes since the last call. The client's feed may lag, so a difference from the model is a
// violation only if it lasts until the audit.
func (q *queue) resumeWatch() error {
	for positions := pick(q.world, 2, -1); ; positions = -1 {
		synced, err := ask(q.world, func(ctx context.Context) (bool, error) { return q.watch(ctx, positions) })
		if err != nil {
			return err
		}
		if synced {
			break
		}
	}
	if len(q.awaited) > 0 {
		return fmt.Errorf("the resumed watch lacks the puts of %q", slices.Sorted(maps.Keys(q.awaited)))
	}
	q.awaited = map[string]bool{}
	if err := q.compare(client.Range{}, slices.Sorted(maps.Keys(q.watched))); err != nil {
		return fmt.Errorf("the resumed watch: %w", err)
	}
	if q.chance(20) {
		q.forgetWatch()
	}
	return nil
}

// forgetWatch makes the watch begin with the present state.
func (q *queue) forgetWatch() {
	q.position, q.watched, q.awaited = "", map[string]bool{}, nil
}

// watch ends when it has caught up, or after so many positions; -1: any number.
func (q *queue) watch(ctx context.Context, positions int) (synced bool, _ error) {
	options := client.WatchOptions{Initial: true, Since: q.position}
	for change, err := range q.overGo.Watch(ctx, client.Range{Prefix: []byte(q.prefix)}, options) {
		if err != nil {
			return false, err
		}
		switch key := string(change.Key); change.Kind {
		case client.ChangePut:
			q.watched[key] = true
			delete(q.awaited, key)
		case client.ChangeDelete:
			delete(q.watched, key)
		case client.ChangeReset:
			q.forgetWatch()
		}
		if change.Position != "" {
			q.position, positions = change.Position, positions-1
		}
		if synced = change.Kind == client.ChangeSynced; synced || positions == 0 {
			return synced, nil
		}
	}
	return false, errors.New("the watch has ended")
}
