package state

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// maxTokens bounds the list of tokens.
const maxTokens = 4096

// openAccessTokens is the list of a cluster that did not begin with identities: requests without a token may do everything,
// until an operator revokes that.
var openAccessTokens = []*kringv1.Token{{Name: "anonymous", Admin: true}}

// setToken applies the command. The list and its tokens are replaced and never modified, because others read them.
func (s *State) setToken(index uint64, c *kringv1.SetTokenCommand) error {
	if s.Table.Settings.Level < clusterlevel.Tokens {
		return kverr.Newf(kverr.UpgradeFirst, "tokens need cluster level %d, and the level is %d: once all members run this release, run "+
			"'kring level raise'", clusterlevel.Tokens, s.Table.Settings.Level)
	}
	if list := c.GetList(); list != nil {
		s.Access = proto.CloneOf(list)
		s.Access.Version = index
		return nil
	}
	tokens := s.tokens()
	byName := func(t *kringv1.Token, name string) int { return cmp.Compare(t.GetName(), name) }
	at, found := slices.BinarySearchFunc(tokens, c.GetName(), byName)
	next := slices.Clone(tokens)
	switch {
	case c.GetToken() == nil && !found:
		return nil
	case c.GetToken() == nil:
		next = slices.Delete(next, at, at+1)
	case found:
		next[at] = c.GetToken()
	case len(next) >= maxTokens:
		return kverr.Newf(kverr.Conflict, "there are %d tokens, and no more are possible: revoke some", len(next))
	default:
		next = slices.Insert(next, at, c.GetToken())
	}
	s.replaceTokens(index, next)
	if found {
		s.retireToken(tokens[at])
	}
	what := "was revoked"
	if c.GetToken() != nil {
		what = "was created"
	}
	s.recordEvent(&kringv1.Event{Type: kringv1.Event_TYPE_SETTINGS, Text: fmt.Sprintf("the token %s %s", c.GetName(), what)})
	return nil
}

func (s *State) replaceTokens(index uint64, tokens []*kringv1.Token) {
	s.Access = &kringv1.AccessList{Version: index, Tokens: tokens, Revoked: s.Access.GetRevoked(), SourceUnixMillis: s.Access.GetSourceUnixMillis()}
}

// tokens returns the present tokens, sorted by name. They must not be modified.
func (s *State) tokens() []*kringv1.Token {
	if s.Access == nil {
		return openAccessTokens
	}
	return s.Access.GetTokens()
}

// SetToken returns the command that stores a token, or removes it if token is nil.
func SetToken(name string, token *kringv1.Token) *kringv1.CoordinatorCommand {
	return &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_SetToken{
		SetToken: &kringv1.SetTokenCommand{Name: name, Token: token},
	}}
}
