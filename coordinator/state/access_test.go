package state_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

func names(list *kringv1.AccessList) (out []string) {
	for _, t := range list.GetTokens() {
		out = append(out, t.GetName())
	}
	return out
}

func TestTokens(t *testing.T) {
	s := statetest.New(t)
	require.NoError(t, s.Apply(statetest.MintCommand(4, 1, 1)))
	shop := &kringv1.Token{Name: "shop", Hash: make([]byte, 32), Write: [][]byte{[]byte("shop/")}}
	statetest.Refused(t, kverr.UpgradeFirst, s.Apply(state.SetToken("shop", shop)), "older members would not respect it")
	require.NoError(t, s.Apply(state.RaiseLevelTo(clusterlevel.Tokens)))
	require.Nil(t, s.State.Access, "everybody may do everything")

	require.NoError(t, s.Apply(state.SetToken("shop", shop)))
	require.Equal(t, []string{"anonymous", "shop"}, names(s.State.Access), "the others still may do everything")
	first := s.State.Access.GetVersion()
	require.NoError(t, s.Apply(state.SetToken("anonymous", nil)))
	require.Equal(t, []string{"shop"}, names(s.State.Access))
	require.Greater(t, s.State.Access.GetVersion(), first)

	again, err := state.Decode(s.Encoded())
	require.NoError(t, err)
	require.Equal(t, []string{"shop"}, names(again.Access))
	require.Equal(t, s.State.Access.GetVersion(), again.Access.GetVersion())

	last := s.State.Access
	require.NoError(t, s.Apply(state.SetToken("nobody", nil)))
	require.Same(t, last, s.State.Access, "there was none")
	require.NoError(t, s.Apply(state.SetToken("shop", nil)))
	require.NotNil(t, s.State.Access, "without any token, every call is refused")
	require.Empty(t, names(s.State.Access))
}
