//go:build sim

package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring/concern"
)

// This file checks what must be absent: deleted keys, expired keys, and alarms without a cause.

// awaitSameKeys waits until the standby has exactly the keys and values of its source. No client may write them.
func (p *protection) awaitSameKeys(prefix string) {
	p.source.await("the standby has exactly the keys of its source", func() error {
		want, sourceErr := p.source.export(prefix)
		found, standbyErr := p.standby.export(prefix)
		if err := errors.Join(sourceErr, standbyErr); err != nil {
			return err
		}
		return difference(want, found)
	})
}

func difference(want, found map[string]string) error {
	for key := range found {
		if _, wanted := want[key]; !wanted {
			return fmt.Errorf("%s is extra", key)
		}
	}
	for key, value := range want {
		if got, ok := found[key]; !ok || got != value {
			return fmt.Errorf("%s is %q instead of %q", key, got, value)
		}
	}
	return nil
}

const unreadPrefix = "unread/"

// unreadKeys have short TTLs. No request names them again, so the nodes must find and delete them.
type unreadKeys struct {
	*cluster
	present map[string]bool // according to the watch
	end     context.CancelFunc
}

func (c *cluster) watchUnreadKeys() *unreadKeys {
	ctx, cancel := context.WithCancel(context.Background())
	u := &unreadKeys{cluster: c, present: map[string]bool{}, end: cancel}
	gateways, query := need(rest.New(c.gateways())), url.Values{"prefix": {unreadPrefix}, "initial": {"true"}}
	c.beside(func() {
		for ; ctx.Err() == nil; c.sleep(time.Second) {
			var err error
			c.outside(func() { err = gateways.Watch(ctx, query, u.note) })
			c.say("the watch of %s has ended: %v", unreadPrefix, err)
			clear(u.present)
		}
	})
	return u
}

func (u *unreadKeys) note(change *api.Change) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch change.Event {
	case api.ChangePut:
		u.present[change.Key.Key] = true
	case api.ChangeDelete:
		delete(u.present, change.Key.Key)
		if change.Expired {
			u.answered("an expiry", nil)
		}
	case api.ChangeReset:
		clear(u.present)
	}
	return nil
}

func (u *unreadKeys) write(n int) {
	options := rest.PutOptions{TTL: pick(u.world, time.Second, 5*time.Second, 15*time.Second)}
	for i := range pick(u.world, 1, 4) { // these expire together, in one partition
		_, err := ask(u.world, func(ctx context.Context) (rest.KeyResult, error) {
			return u.rest.Put(ctx, fmt.Appendf(nil, "%s{%d}%d", unreadPrefix, n, i), []byte("x"), options)
		})
		if !u.answered("an unread key", err) {
			return
		}
	}
}

func (u *unreadKeys) audit() {
	defer u.end()
	u.await("each unread key expires, with its event", func() error {
		return errorOf(strings.Join(slices.Sorted(maps.Keys(u.present)), " "))
	})
}

// reportsDamage matches log messages. A repair can end before the status shows its damage.
var reportsDamage = regexp.MustCompile(`^damaged data|has found damage|^a file was damaged|directory is damaged`)

// checkAlarms checks that each report of damage or loss has a cause. A repair would otherwise hide a defect.
func (c *cluster) checkAlarms(status *api.Cluster) {
	for _, s := range c.servers {
		if message, ok := c.logs.damage.LoadAndDelete(s.String()); ok {
			c.check(truth, s.flipped, "%s has an intact disk, and has logged %q", s, message)
		}
	}
	if slices.ContainsFunc(c.clusters, func(one *cluster) bool { return one.setBack || one.lostCopies }) {
		return
	}
	baseless := []concern.Kind{concern.LossHeld}
	if !c.eventsLost { // restored coordinators begin behind the nodes
		baseless = append(baseless, concern.SetBack)
	}
	if !c.everDamaged {
		baseless = append(baseless, concern.Damaged, concern.ValuesLost, concern.CopiesDiffer, concern.Quarantine)
	}
	found := concernsOf(status, baseless...)
	c.check(truth, len(found) == 0, "the %sstatus reports without a cause: %+v", c.prefix, found)
}
