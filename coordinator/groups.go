package coordinator

import (
	"slices"
	"time"

	"github.com/kringdb/kring/coordinator/state"
)

// regroup stores the groups of the nodes after a change of the members or the settings.
func (l *leader) regroup(time.Time) error {
	t := l.mapFeed.table()
	if !t.Formed() || l.grouped != nil && l.grouped.Settings == t.Settings && slices.Equal(l.grouped.Members, t.Members) {
		return nil
	}
	cmd := state.Regroup(t)
	if cmd == nil {
		l.grouped = t
		return nil
	}
	_, err := l.propose("set_groups", cmd)
	return err
}
