package state

import (
	"fmt"
	"slices"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// setDefaultTTL applies the command. The rules are part of the settings, so they reach the nodes with the partition map.
func (s *State) setDefaultTTL(index uint64, c *kringv1.SetDefaultTTLRequest) error {
	rule, before := ring.DefaultTTL{Prefix: string(c.GetRule().GetPrefix()), Millis: c.GetRule().GetMillis()}, s.Table.Settings.DefaultTTLs
	rules := slices.DeleteFunc(slices.Collect(before.All()), func(r ring.DefaultTTL) bool { return r.Prefix == rule.Prefix })
	what := "was removed"
	if !c.GetRemove() {
		rules, what = append(rules, rule), "is now none"
		if rule.Millis != 0 {
			what = "is now " + (time.Duration(rule.Millis) * time.Millisecond).String()
		}
	}
	after, err := ring.NewDefaultTTLs(rules)
	if err != nil {
		return kverr.New(kverr.BadRequest, err.Error())
	}
	if after == before {
		return nil
	}
	next := *s.Table
	next.Version, next.Settings.DefaultTTLs = index, after
	s.Table = &next
	s.recordEvent(&kringv1.Event{Type: kringv1.Event_TYPE_SETTINGS, Text: fmt.Sprintf("the default TTL of %q %s", rule.Prefix, what)})
	return nil
}

// SetDefaultTTL returns the command that sets or removes the default TTL of a prefix.
func SetDefaultTTL(req *kringv1.SetDefaultTTLRequest) *kringv1.CoordinatorCommand {
	return &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_SetDefaultTtl{SetDefaultTtl: req}}
}
