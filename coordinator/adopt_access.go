package coordinator

import (
	"fmt"

	"github.com/kringdb/kring/coordinator/internal/adopt"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// adoptAccessList replaces the list of tokens from the backup with the newest one that a node knows. Otherwise, tokens that
// were revoked after the backup would be valid again. Until the partition map is adopted too, this coordinator sends its
// list to no member.
func (l *leader) adoptAccessList(f *adopt.Result) error {
	if f.Access == nil {
		l.cfg.Logger.Warn("restored: no node knows the tokens, so tokens that were revoked after the backup are valid again: see 'kring token list'")
		return nil
	}
	first, err := l.consensus.FirstIndex()
	if err != nil {
		return fmt.Errorf("coordinator: log: %w", err)
	}
	s := l.fsm.cloneState()
	if f.Access.GetList().GetVersion() <= s.Access.GetVersion() && s.Access.GetVersion() < first {
		return nil // the backup is as new. A version from first on shows that an earlier attempt was cut off.
	}
	commands := adopt.AccessCommands(s.Access, f.Access.GetList())
	if len(commands) == 0 {
		return nil
	}
	// The state accepts tokens only from a certain level on, and the backup may be older than that level.
	needed := uint32(clusterlevel.Tokens)
	if role.HasStandbyTokenFields(f.Access.GetList()) {
		needed = clusterlevel.StandbyRecord
	}
	f.Table.Settings.Level = max(f.Table.Settings.Level, needed)
	if s.Table.Settings.Level < needed {
		commands = append([]*kringv1.CoordinatorCommand{state.RaiseLevelTo(f.Table.Settings.Level)}, commands...)
	}
	for _, cmd := range commands {
		if _, err := l.propose("adopt_tokens", cmd); err != nil {
			return err
		}
	}
	l.cfg.Logger.Warn("restored: took over the tokens that the nodes know", "changes", len(commands))
	return nil
}
