package state

import (
	"bytes"
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// A standby has tokens of its own, and copies of its source's. From clusterlevel.StandbyRecord on, the list of tokens
// says which are which. Nodes keep that list, so a restore or a rebuild of the coordinators loses nothing of it. Below
// that level, only StandbyNote.tokens does.

func (s *State) isCopiedToken(t *kringv1.Token) bool {
	_, noted := slices.BinarySearch(s.Standby.GetTokens(), t.GetName())
	return noted || t.GetCopied()
}

func sameSecret(a, b *kringv1.Token) bool {
	return bytes.Equal(a.GetHash(), b.GetHash()) && (len(a.GetHash()) > 0 || a.GetName() == b.GetName())
}

// replaceCopiedTokens replaces the tokens that came from a standby's source. The standby's own tokens stay as they are, so the source never
// locks out an operator or the applier. It never gives everybody the rights of an administrator either.
func (s *State) replaceCopiedTokens(index uint64, now int64, source *kringv1.AccessList) error {
	moment := min(source.GetSourceUnixMillis(), now)
	if moment != 0 && moment < s.Access.GetSourceUnixMillis() { // the applier repeats older segments
		return nil
	}
	before := s.tokens()
	own := slices.DeleteFunc(slices.Clone(before), s.isCopiedToken)
	next := slices.Clone(own)
	var copied, clashing []string
	for _, t := range source.GetTokens() {
		same := func(o *kringv1.Token) bool { return sameSecret(o, t) }
		switch {
		case t.GetName() == openAccessTokens[0].GetName() && t.GetAdmin():
		case slices.ContainsFunc(own, func(o *kringv1.Token) bool { return o.GetName() == t.GetName() || same(o) }):
			clashing = append(clashing, t.GetName())
		case !slices.Contains(copied, t.GetName()) && !slices.ContainsFunc(s.Access.GetRevoked(), same):
			t = proto.CloneOf(t)
			t.Copied = s.supportsStandbyRecord()
			next, copied = append(next, t), append(copied, t.GetName())
		}
	}
	if len(next) > maxTokens {
		return kverr.Newf(kverr.Conflict, "with those of the source, there would be %d tokens, and %d are possible: revoke some", len(next), maxTokens)
	}
	slices.SortFunc(next, func(a, b *kringv1.Token) int { return cmp.Compare(a.GetName(), b.GetName()) })
	slices.Sort(copied)
	note := s.mutableStandbyNote()
	note.Tokens, note.ClashingTokens, note.HasTokens = copied, clashing, true
	if !slices.EqualFunc(before, next, func(a, b *kringv1.Token) bool { return proto.Equal(a, b) }) {
		s.replaceTokens(index, next)
		s.Access.SourceUnixMillis = max(moment, s.Access.SourceUnixMillis)
		s.recordEvent(&kringv1.Event{Type: kringv1.Event_TYPE_SETTINGS, Text: "the standby has taken over a change of its source's tokens"})
	}
	return nil
}

// retireToken follows an operator's change of a token. The name is the standby's own from now on, and the source never brings the old
// secret back. s.Access must be new.
func (s *State) retireToken(old *kringv1.Token) {
	if s.supportsStandbyRecord() && (s.isCopiedToken(old) || s.Table.Settings.Fence.Standby() && len(old.GetHash()) > 0) {
		kept := s.Access.GetRevoked()
		s.Access.Revoked = slices.Concat(kept[max(len(kept)+1-maxTokens, 0):], []*kringv1.Token{{Name: old.GetName(), Hash: old.GetHash()}})
	}
	if i := slices.Index(s.Standby.GetTokens(), old.GetName()); i >= 0 {
		note := s.mutableStandbyNote()
		note.Tokens = slices.Delete(note.Tokens, i, i+1)
	}
}

// markCopiedTokens moves the origin of the tokens into their list, when the cluster reaches clusterlevel.StandbyRecord.
func (s *State) markCopiedTokens(index uint64) {
	if len(s.Standby.GetTokens()) == 0 || role.HasStandbyTokenFields(s.Access) {
		return
	}
	next := slices.Clone(s.tokens())
	for i, t := range next {
		next[i] = proto.CloneOf(t)
		next[i].Copied = s.isCopiedToken(t)
	}
	s.replaceTokens(index, next)
}

// syncCopiedTokensToNote makes the note agree with a list of tokens that came from the nodes.
func (s *State) syncCopiedTokensToNote() {
	if !role.HasStandbyTokenFields(s.Access) {
		return
	}
	note := s.mutableStandbyNote()
	note.Tokens = nil
	for _, t := range s.tokens() {
		if t.GetCopied() {
			note.Tokens = append(note.Tokens, t.GetName())
		}
	}
	note.HasTokens = note.HasTokens || len(note.Tokens) > 0 || s.Access.GetSourceUnixMillis() != 0
}
