package coordinator

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/adopt"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/proto/guard"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/access"
)

func token(name string) *kringv1.Token {
	return &kringv1.Token{Name: name, Hash: make([]byte, 32), Admin: true}
}

func tokenNames(list *kringv1.AccessList) []string {
	names := []string{}
	for _, t := range list.GetTokens() {
		names = append(names, t.GetName())
	}
	return names
}

// know lets all nodes answer with these tokens.
func (l *lossy) know(known *kringv1.KnownAccess) (addresses []string) {
	for i, k := range l.keepers {
		r := l.records(i, false)
		if i == 1 { // the others were cut off when the tokens changed
			r.Access = known
		}
		k.stop()
		k.start(r)
		addresses = append(addresses, k.address)
	}
	return addresses
}

// TestRestoreKeepsRevocations: the backup is older than the last change of the tokens, which a node knows.
func TestRestoreKeepsRevocations(t *testing.T) {
	virtually(t, func(t *testing.T) {
		l := newLossy(t)
		version := l.last.Version + 10
		for _, c := range []struct {
			name   string
			backup *kringv1.AccessList // the list in the backup
			known  *kringv1.KnownAccess
			want   []string // nil: everybody may do everything
		}{
			{"a token was revoked", &kringv1.AccessList{Version: version - 1, Tokens: []*kringv1.Token{token("root"), token("stolen")}},
				&kringv1.KnownAccess{List: &kringv1.AccessList{Version: version, Tokens: []*kringv1.Token{token("new"), token("root")}}}, []string{"new", "root"}},
			{"the backup is older than all tokens", nil,
				&kringv1.KnownAccess{List: &kringv1.AccessList{Version: version, Tokens: []*kringv1.Token{token("root")}}}, []string{"root"}},
			{"the backup is newer", &kringv1.AccessList{Version: version, Tokens: []*kringv1.Token{token("root")}},
				&kringv1.KnownAccess{List: &kringv1.AccessList{Version: version - 1, Tokens: []*kringv1.Token{token("stolen")}}}, []string{"root"}},
			{"no node knows them", &kringv1.AccessList{Version: version, Tokens: []*kringv1.Token{token("root")}}, nil, []string{"root"}},
			{"there are none", nil, &kringv1.KnownAccess{}, nil},
		} {
			t.Log(c.name)
			header, s, err := decodeBackup(l.backup)
			require.NoError(t, err)
			s.Access = c.backup
			backup, err := encodeBackup(header, s)
			require.NoError(t, err)
			l.know(c.known)
			p := l.fresh("c7")
			_, err = Restore(l.config(p), bytes.NewReader(backup))
			require.NoError(t, err)
			p.start()
			await.Until(t, "the nodes' word is taken over", func() bool { return p.coordinator.mapFeed.table().Formed() })
			tokens := p.coordinator.fsm.tokens()
			require.True(t, tokens.known)
			if c.want == nil {
				require.Nil(t, tokens.encoded)
			} else {
				require.Equal(t, c.want, tokenNames(tokens.encoded))
				require.GreaterOrEqual(t, tokens.encoded.GetVersion(), version)
			}
			p.halt()
		}
	})
}

// TestAdoptTokensAgain: an attempt to take over the tokens was cut off. The next one completes it.
func TestAdoptTokensAgain(t *testing.T) {
	from := &kringv1.AccessList{Version: 3, Tokens: []*kringv1.Token{token("root"), token("stolen")}}
	to := &kringv1.AccessList{Version: 4, Tokens: []*kringv1.Token{token("new"), token("root")}}
	for cut := range adopt.AccessCommands(from, to) {
		s := state.New()
		s.Table = &ring.Table{Settings: ring.Settings{ClusterID: "k", Level: clusterlevel.Tokens}}
		s.Access = from
		index := uint64(100)
		apply := func(commands []*kringv1.CoordinatorCommand) {
			for _, c := range commands {
				index++
				r, known := s.Apply(index, c)
				require.True(t, known)
				require.NoError(t, r.Err)
			}
		}
		apply(adopt.AccessCommands(s.Access, to)[:cut])
		apply(adopt.AccessCommands(s.Access, to))
		require.Equal(t, []string{"new", "root"}, tokenNames(s.Access))
	}
}

// TestRebuildKeepsTokens checks which tokens a cluster has after it was rebuilt from its nodes.
func TestRebuildKeepsTokens(t *testing.T) {
	virtually(t, func(t *testing.T) {
		l := newLossy(t)
		list := &kringv1.AccessList{Version: 9, Tokens: []*kringv1.Token{token("root")}}
		for _, c := range []struct {
			name   string
			known  *kringv1.KnownAccess
			secure bool
			level  uint32
			open   bool
			tokens []string
		}{
			{"known", &kringv1.KnownAccess{List: list}, false, clusterlevel.Tokens, false, []string{"root"}},
			{"known, with identities", &kringv1.KnownAccess{List: list}, true, clusterlevel.Tokens, false,
				[]string{"root"}},
			{"none", &kringv1.KnownAccess{}, false, clusterlevel.Tokens, true, nil},
			{"not known", nil, false, clusterlevel.Tokens, false, nil},
			{"not known, with identities", nil, true, clusterlevel.Tokens, false, nil},
			{"not possible yet", nil, false, clusterlevel.Tokens - 1, true, nil},
		} {
			t.Log(c.name)
			l.last.Settings.Level = c.level
			config := RebuildConfig{RestoreConfig: l.config(l.fresh("c7")), Nodes: l.know(c.known), Secure: c.secure}
			found, err := Rebuild(timeout(t), config, agree)
			require.NoError(t, err)
			require.Equal(t, c.open, found.Open)
			require.Equal(t, c.tokens, found.Tokens)
		}
	})
}

// TestTokensOfANewCoordinator: a coordinator that does not have the state of its cluster yet refuses all tokens. So does
// one that was restored, until it has asked the nodes.
func TestTokensOfANewCoordinator(t *testing.T) {
	c := &Coordinator{fsm: newStateMachine(newMapFeed())}
	check := func() error {
		_, err := c.checkToken(context.Background(), "", guard.AnyToken)
		return err
	}
	require.Equal(t, kverr.Unavailable, kverr.CodeOf(check()))
	c.fsm.state.Table = &ring.Table{Settings: ring.Settings{ClusterID: "k"}}
	c.fsm.publishAccess()
	require.NoError(t, check(), "the cluster has no tokens")
	c.fsm.state.Restored = &kringv1.CoordinatorSnapshot_Restored{}
	c.fsm.publishAccess()
	require.Equal(t, kverr.Unavailable, kverr.CodeOf(check()))
}

// TestBootstrapToken: a new cluster has the token when it forms. If it is revoked afterwards, it stays revoked.
func TestBootstrapToken(t *testing.T) {
	virtually(t, func(t *testing.T) {
		secret, _, err := access.NewSecret()
		require.NoError(t, err)
		c := prepareCluster(t, 1, 1)
		p := c.processes[0]
		change := p.change
		p.change = func(cfg *Config) {
			change(cfg)
			cfg.Secure, cfg.BootstrapToken = true, secret
		}
		p.start()
		c.allReady()
		node := newNode(1)
		_, err = node.register(t, p)
		require.NoError(t, err)
		node.beat(t, c)
		c.formed()
		holder, err := p.coordinator.fsm.tokens().list.Find(secret, time.Now())
		require.NoError(t, err)
		require.Equal(t, "root", holder.Name())
		require.NoError(t, holder.Admin())

		require.NoError(t, p.coordinator.proposeTokenChange(t.Context(), "root", nil))
		require.NoError(t, (&leader{Coordinator: p.coordinator}).createFirstToken(time.Now()))
		require.Empty(t, p.coordinator.fsm.tokens().encoded.GetTokens())
	})
}

// TestNoDecisionBeforeTheClusterID: the first leader answers calls a moment before it has stored the ID, the level and the settings.
// A caller must be able to repeat its call.
func TestNoDecisionBeforeTheClusterID(t *testing.T) {
	virtually(t, func(t *testing.T) {
		p := prepareCluster(t, 1, 1).processes[0]
		p.create()
		p.coordinator.cfg.Partitions = 0 // the state refuses these settings, so the moment lasts
		p.run()
		await.Until(t, "a leader", p.coordinator.leaderReady.Load)

		s := server{Coordinator: p.coordinator}
		_, created := s.PutToken(timeout(t), &kringv1.PutTokenRequest{Token: token("root")})
		_, raised := s.RaiseLevel(timeout(t), &kringv1.RaiseLevelRequest{})
		_, registered := s.Register(timeout(t), &kringv1.RegisterRequest{})
		for _, err := range []error{created, raised, registered} {
			require.ErrorContains(t, err, "the cluster has no id yet")
			require.True(t, kverr.Retryable(kverr.CodeOf(err)), err)
		}
	})
}
