package standby

import (
	"context"
	"crypto/sha256"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/ownkeys"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// following runs a test with a standby that has caught up.
func following(t *testing.T, test func(t *testing.T, m *model, s *source, kill, wait func() error)) {
	synctest.Test(t, func(t *testing.T) {
		m, s := newModel(t, 1), newSource(1)
		kill, wait := startFollower(t, m, s)
		keys := s.write()
		settle()
		require.Equal(t, keys, m.values())
		test(t, m, s, kill, wait)
	})
}

// TestPromotionYieldsOneCut fails any call, delays writes, kills followers and promotions, and leaves gaps.
func TestPromotionYieldsOneCut(t *testing.T) {
	for seed := range uint64(300) {
		synctest.Test(t, func(t *testing.T) {
			m, s, random := newModel(t, seed), newSource(seed), rand.New(rand.NewPCG(seed, 3))
			kill, _ := startFollower(t, m, s)
			synctest.Wait()
			m.locked(func() { m.failing = 12 })
			for range 20 {
				s.write()
				<-time.After(time.Duration(random.IntN(1500)) * time.Millisecond)
				switch random.IntN(10) {
				case 0:
					s.gap()
				case 1:
					if err := kill(); err != nil {
						t.Log(err)
					}
					fallthrough
				case 2:
					kill, _ = startFollower(t, m, s)
				}
			}
			want := s.write()
			result, err := Promote(t.Context(), m, s, PromoteOptions{Options: options()})
			for tries := 0; err != nil; tries++ {
				require.Less(t, tries, 1000, "seed %d: %v", seed, err)
				result, err = Promote(t.Context(), m, s, PromoteOptions{Options: options()})
			}
			s.write()
			settle()
			for range 100 { // the late writes arrive
				if _, err := readState(t.Context(), m); err != nil {
					require.ErrorIs(t, err, errCut)
				}
			}
			require.Equal(t, want, m.values(), "seed %d", seed)
			m.locked(func() { require.Zero(t, m.unannounced, "seed %d", seed) })
			require.True(t, result.Exact)
			require.Equal(t, momentOf(len(s.cuts)-2), result.Moment)
		})
	}
}

func TestFollowersEndWithThePromotion(t *testing.T) {
	following(t, func(t *testing.T, m *model, s *source, _, first func() error) {
		_, second := startFollower(t, m, s)
		require.ErrorContains(t, first(), "has taken over")
		s.next(func(c *cut) { clear(c.keys) })
		require.False(t, mustPromote(t, m, s).Earlier)
		require.NoError(t, second())
		s.write()
		require.ErrorIs(t, Follow(t.Context(), m, s, options()), ErrPromoted, "although it is empty")
		require.True(t, mustPromote(t, m, s).Earlier)
		require.Empty(t, m.values())
	})
}

func TestWrongClusterOrTargetChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, s := newModel(t, 1), newSource(1)
		m.keys["own"] = stored{}
		require.ErrorIs(t, Follow(t.Context(), m, s, options()), errHasKeys)
		_, err := Promote(t.Context(), m, s, PromoteOptions{Options: options()})
		require.ErrorContains(t, err, "no standby")
		clear(m.keys)
		s.id = "standby"
		require.ErrorContains(t, Follow(t.Context(), m, s, options()), "this very cluster")
		require.Zero(t, m.state.Table.Settings.Fence)
	})
	following(t, func(t *testing.T, m *model, s *source, _, _ func() error) {
		other := newSource(2)
		other.id = "other"
		require.ErrorContains(t, Follow(t.Context(), m, other, options()), "follows cluster source")
		_, err := Promote(t.Context(), m, other, PromoteOptions{Options: options()})
		require.ErrorContains(t, err, "follows cluster source")
		require.ErrorIs(t, Open(t.Context(), m), errIsStandby)
		keys := s.write()
		settle()
		require.Equal(t, keys, m.values())
	})
}

// racing is a cluster in which a client writes just before the fence holds.
type racing struct{ *model }

func (r racing) AwaitFence(ctx context.Context, number uint64) ([]string, error) {
	r.keys["late"] = stored{}
	return r.model.AwaitFence(ctx, number)
}

func TestKeyThatArrivesWhileTheFenceClosesStays(t *testing.T) {
	m := newModel(t, 1)
	require.ErrorIs(t, Follow(t.Context(), racing{m}, newSource(1), options()), errHasKeys)
	require.False(t, m.obeyed.Closed())
}

func TestLosslessPromotionNeedsAReadOnlySource(t *testing.T) {
	following(t, func(t *testing.T, m *model, s *source, _, wait func() error) {
		o := PromoteOptions{Options: options(), Lossless: true}
		_, err := Promote(t.Context(), m, s, o)
		require.ErrorContains(t, err, "kring readonly on")
		keys := s.next(func(c *cut) { c.readOnly = true })
		settle()
		require.Equal(t, keys, m.values(), "the follower continues")
		result, err := Promote(t.Context(), m, s, o)
		require.NoError(t, err)
		require.True(t, result.SourceReadOnly)
		require.NoError(t, wait())
	})
}

func TestTargetThatIsDown(t *testing.T) {
	following(t, func(t *testing.T, m *model, s *source, kill, _ func() error) {
		s.locked(func() { s.down = true })
		settle()
		m.locked(func() { require.Equal(t, errCut.Error(), m.state.Standby.GetProgress().GetProblem()) })
		require.NoError(t, kill())
		startFollower(t, m, s)
		settle()
		s.locked(func() { s.down = false })
		keys := s.write()
		settle()
		require.Equal(t, keys, m.values())
		m.locked(func() { require.Empty(t, m.state.Standby.GetProgress().GetProblem()) })
	})
}

func TestDamagedBackupAfterAGapCostsNoState(t *testing.T) {
	following(t, func(t *testing.T, m *model, s *source, kill, _ func() error) {
		require.NoError(t, kill())
		keys := m.values()
		s.gap()
		s.damaged = true
		_, err := Promote(t.Context(), m, s, PromoteOptions{Options: options()})
		require.ErrorIs(t, err, backup.ErrDamaged)
		result, err := Promote(t.Context(), m, nil, PromoteOptions{Options: options(), Abandon: true})
		require.NoError(t, err)
		require.True(t, result.Exact)
		require.Equal(t, keys, m.values())
	})
}

func TestHalfAppliedStandbyOpensOnlyIfAbandoned(t *testing.T) {
	following(t, func(t *testing.T, m *model, _ *source, kill, _ func() error) {
		require.NoError(t, kill())
		s, err := readState(t.Context(), m)
		require.NoError(t, err)
		h, err := takeHold(t.Context(), m, s, ring.FencePromoting)
		require.NoError(t, err)
		old, _ := h.look()
		h.update(func(p *kringv1.StandbyProgress) { p.Applying = &backup.Place{Segments: 9} })
		require.NoError(t, h.report(t.Context(), false))
		_, err = m.NoteStandby(t.Context(), &kringv1.NoteStandbyRequest{Number: fenceOf(h.state).Number, Progress: old}) // it arrives late
		require.NoError(t, err)
		_, err = h.leave(t.Context(), ring.FenceOpen, false)
		require.ErrorContains(t, err, "not those of one moment")
		result, err := Promote(t.Context(), m, nil, PromoteOptions{Options: options(), Abandon: true})
		require.NoError(t, err)
		require.False(t, result.Exact)
	})
}

func TestRecoveryOfTheStandbyCausesALoad(t *testing.T) {
	following(t, func(t *testing.T, m *model, s *source, _, _ func() error) {
		keys := m.values()
		m.locked(func() {
			clear(m.keys)
			scribe := statetest.New(t)
			scribe.State, scribe.Index = m.state, m.index
			p := m.state.Table.Partitions[0]
			var lost []ring.NodeID
			for _, r := range p.InSync {
				lost = append(lost, r.Node)
			}
			scribe.Must(statetest.RegisterCommand(m.state.Table.Settings.ClusterID, statetest.Member(9)))
			scribe.Mark(1, ring.MemberDown, lost...)
			chosen := ringpb.ToMember(statetest.Member(9))
			m.state, m.index = scribe.State, scribe.Index
			require.NoError(t, m.apply(&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_RecoverPartitions{
				RecoverPartitions: &kringv1.RecoverPartitionsCommand{Items: []*kringv1.RecoverPartitionsCommand_Item{
					{ExpectedEpoch: uint64(m.state.Table.Partitions[0].Epoch), Chosen: ringpb.FromReplica(chosen.Replica())},
				}},
			}}))
			require.True(t, m.state.Standby.GetLost())
		})
		mustPromote(t, m, s)
		require.Equal(t, keys, m.values())
	})
}

func TestNoVersionOfTheSourceMatches(t *testing.T) {
	following(t, func(t *testing.T, m *model, s *source, _, _ func() error) {
		for _, highest := range []uint64{100, versionRoom + ring.OverrideGap} {
			keys := s.next(func(c *cut) { c.highest = highest })
			settle()
			require.Equal(t, keys, m.values())
			m.locked(func() {
				for _, key := range m.keys {
					require.Greater(t, key.version, highest+ring.OverrideGap)
				}
			})
		}
	})
}

func TestRestartRepeatsNoLoadAndMessagesStayBehind(t *testing.T) {
	following(t, func(t *testing.T, m *model, s *source, kill, _ func() error) {
		require.NoError(t, kill())
		writes := m.writes
		startFollower(t, m, s)
		settle()
		m.locked(func() { require.Equal(t, writes, m.writes) })
		s.next(func(c *cut) { c.keys[ownkeys.Messages+"m"] = "" })
		settle()
		require.NotContains(t, m.values(), ownkeys.Messages+"m")
	})
}

func token(name, secret string) *kringv1.Token {
	hash := sha256.Sum256([]byte(secret))
	return &kringv1.Token{Name: name, Hash: hash[:], Admin: true}
}

func TestTokensFollowAndOwnOnesStay(t *testing.T) {
	following(t, func(t *testing.T, m *model, s *source, _, _ func() error) {
		own := func(name string, token *kringv1.Token) {
			m.locked(func() { require.NoError(t, m.apply(state.SetToken(name, token))) })
		}
		has := func(tokens ...*kringv1.Token) {
			s.next(func(c *cut) { c.tokens = &kringv1.AccessList{Tokens: tokens} })
			settle()
		}
		own("root", token("root", "own"))
		own("anonymous", nil)
		has(&kringv1.Token{Name: "anonymous", Admin: true}, token("alias", "own"), token("old", "1"), token("root", "2"), token("shop", "3"))
		require.Equal(t, []string{"old", "root", "shop"}, m.tokens())
		own("shop", token("shop", "changed here"))
		has(token("new", "4"), token("root", "2"))
		require.Equal(t, []string{"new", "root", "shop"}, m.tokens())
		result := mustPromote(t, m, s)
		require.Equal(t, [2][]string{{"new"}, {"root"}}, [2][]string{result.Tokens, result.Clashing})
		require.Equal(t, token("root", "own").GetHash(), m.state.Access.GetTokens()[1].GetHash())
		_, err := m.ChangeFence(t.Context(), &kringv1.ChangeFenceRequest{Number: m.obeyed.Number, Tokens: new(kringv1.AccessList)})
		require.NoError(t, err)
		require.Len(t, m.tokens(), 3, "the promotion has ended that")
	})
}

func TestReadOnlyWaitsForEveryContinuousBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel(t, 1)
		a, b := &kringv1.StreamNote{Target: &kringv1.StreamTarget{Name: "a"}}, &kringv1.StreamNote{Target: &kringv1.StreamTarget{Name: "b"}}
		m.notes = &kringv1.BackupNotes{Streams: []*kringv1.StreamNote{a, b}}
		_, err := Close(t.Context(), m, time.Minute)
		require.ErrorContains(t, err, "into a, b has not saved")
		a.ReadOnlyFence = m.state.Table.Settings.Fence.Number
		b.ReadOnlyFence = a.ReadOnlyFence
		closed, err := Close(t.Context(), m, time.Minute)
		require.NoError(t, err)
		require.Equal(t, []string{"a", "b"}, closed.Saved)
		require.NoError(t, Open(t.Context(), m))
		require.False(t, m.obeyed.Closed())
		_, err = Close(t.Context(), m, time.Minute)
		require.ErrorContains(t, err, "has not saved", "the cuts of an earlier fence prove nothing")
	})
}
