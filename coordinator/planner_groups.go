package coordinator

import (
	"slices"
	"time"

	"github.com/kringdb/kring/coordinator/state"
)

// updateNodeGroups stores the groups of the nodes after a change of the members or the settings.
func (l *leader) updateNodeGroups(time.Time) error {
	t := l.mapFeed.table()
	if !t.Formed() || l.lastGroupedTable != nil && l.lastGroupedTable.Settings == t.Settings && slices.Equal(l.lastGroupedTable.Members, t.Members) {
		return nil
	}
	cmd := state.Regroup(t)
	if cmd == nil {
		l.lastGroupedTable = t
		return nil
	}
	_, err := l.propose("set_groups", cmd)
	return err
}
