package adopt

import (
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/access"
)

// newestAccessList returns the newest list of tokens that a node of the cluster knows; nil: none knows it.
func (e *Evidence) newestAccessList() *kringv1.KnownAccess {
	var known []*kringv1.KnownAccess
	for _, r := range e.records {
		if e.isSameCluster(r) {
			known = append(known, r.access)
		}
	}
	return access.Newest(known...)
}

// AccessCommands returns the commands that turn the list from into the list to. Those that take rights away come first.
func AccessCommands(from, to *kringv1.AccessList) (commands []*kringv1.CoordinatorCommand) {
	if role.HasStandbyTokenFields(to) {
		return []*kringv1.CoordinatorCommand{{Command: &kringv1.CoordinatorCommand_SetToken{SetToken: &kringv1.SetTokenCommand{List: to}}}}
	}
	had, has := map[string]*kringv1.Token{}, map[string]*kringv1.Token{}
	for _, t := range to.GetTokens() {
		has[t.GetName()] = t
	}
	before := from.GetTokens()
	if from == nil {
		before = []*kringv1.Token{{Name: access.Anonymous, Admin: true}}
	}
	for _, t := range before {
		had[t.GetName()] = t
		if has[t.GetName()] == nil {
			commands = append(commands, state.SetToken(t.GetName(), nil))
		}
	}
	for _, t := range to.GetTokens() {
		if !proto.Equal(had[t.GetName()], t) {
			commands = append(commands, state.SetToken(t.GetName(), t))
		}
	}
	return commands
}
