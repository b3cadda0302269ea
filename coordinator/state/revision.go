package state

import (
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/role"
	"github.com/kringdb/kring/ring"
)

// bumpSettingsRevision gives the settings a new revision if a command has changed them, or if restored coordinators have just adopted them. Until
// then, the settings of a backup keep their old revision.
func (s *State) bumpSettingsRevision(index uint64, before ring.Settings, wasRestored bool) {
	now := s.Table.Settings
	if now.Level < clusterlevel.Revisions || s.Restored != nil ||
		!wasRestored && now.Revision != 0 && role.WithRevisedSettings(now, before) == now {
		return
	}
	next := *s.Table
	next.Version, next.Settings.Revision = index, max(index, now.Revision+1)
	s.Table = &next
}
