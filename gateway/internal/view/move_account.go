package view

import (
	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// viewMoveAccount returns the account of a move, or nil.
func viewMoveAccount(a *kringv1.MoveAccount) *api.Account {
	if a == nil {
		return nil
	}
	v := &api.Account{BytesLeft: a.GetCopyBytes() + a.GetLogBytes(), KeptBytes: a.GetKeptBytes(), Hurries: a.GetHurryBytesPerSecond() > 0, Abandoned: a.GetAbandoned()}
	if a.GetBegun() {
		v.ShrinksPerSecond = int64(a.GetSentBytesPerSecond()) - int64(a.GetWrittenBytesPerSecond())
	}
	return v
}
