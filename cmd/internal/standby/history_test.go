package standby

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/role"
	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring"
)

// TestEveryClaimIsTrue runs continuous backups, appliers, promotions and planned switches through random histories of kills and recoveries.
// A source has two standbys, or a chain of two. A standby passes no recovery of its source before a printed command releases that,
// and stops for nothing else. The seed selects the events, but not the scheduling.
func TestEveryClaimIsTrue(t *testing.T) {
	slowtest.Mark(t)
	for seed := range seeded.Each(t, 0, 40) {
		inWorld(t, seed, func(w *world) {
			h := newHistory(w, seed)
			for step := 0; step < 25 && !w.t.Failed(); step++ {
				h.event()
				for range 1 + h.dice.IntN(4) {
					w.locked(func() { h.sites[h.dice.IntN(3)].churn(); h.sites[0].churn() })
					pass(time.Duration(h.dice.IntN(900)) * time.Millisecond)
					w.locked(h.checkStatus)
				}
			}
			h.heal()
		})
	}
}

// operated is a site in a history, with what its operator has kept.
type operated struct {
	*site
	source           *operated // nil: it is the first one
	saving, applying *job
	relays           bool // another site follows it

	disks       []partitionLog
	coordinator []byte
	copied      *bucket // a copy of its target

	moment  int64                // the newest that it has claimed, since its keys last went back
	had     map[string]bool      // tokens: true while it has them
	revoked map[string]time.Time // revoked by its operator

	recovered []int64 // when it has run kring recover as a source, until its operator releases a loss
}

type history struct {
	*world
	dice  *rand.Rand
	sites []*operated
}

func newHistory(w *world, seed uint64) *history {
	h := &history{world: w, dice: rand.New(rand.NewPCG(seed, 2))}
	for i, id := range []string{"source", "first", "second"} {
		s := &operated{site: w.newSite(id, 2+i, ring.NewestLevel), had: map[string]bool{}, revoked: map[string]time.Time{}}
		if i > 0 {
			s.source = h.sites[h.dice.IntN(i)]
			s.source.relays = true
		}
		h.sites = append(h.sites, s)
	}
	for _, s := range h.sites {
		h.keepCopies(s)
		s.setToken("root", token("root", s.id))
		if s.source != nil {
			h.restartApplier(s)
			for following := false; !following; pass(time.Second) {
				w.locked(func() { following = s.state.Standby.GetProgress().GetApplied() != nil })
			}
		}
		h.restartBackup(s, false)
		pass(2 * time.Second)
	}
	w.locked(func() { w.failing = []int{0, 20, 60}[h.dice.IntN(3)] })
	return h
}

func (h *history) say(s *operated, event string) {
	h.locked(func() { h.notef("* %s: %s", s.id, event) })
}

func (h *history) restartBackup(s *operated, reader bool) {
	keep := []backup.Retention{{}, {Last: 1}, {Last: 3}, {Within: 10 * time.Second}, {Daily: 2}, {Weekly: 1}, {Monthly: 1}}[h.dice.IntN(7)]
	s.saving.kill()
	if s.relays {
		s.saving = s.startBackup(keep, time.Duration(4+h.dice.IntN(40))*time.Second, reader)
	}
}

func (h *history) restartApplier(s *operated) {
	p := &process{site: s.site, flaky: true}
	s.applying.kill()
	s.applying = s.start(p, supervised(p.common("applier").Notify, func(ctx context.Context) error {
		if err := s.follow(ctx, p, s.source.target); !errors.Is(err, ErrPromoted) {
			return err
		}
		return nil
	}))
}

func (h *history) keepCopies(s *operated) {
	s.copied = s.target.copy()
	h.locked(func() {
		var err error
		s.disks = slices.Clone(s.logs)
		s.coordinator, err = state.Encode(s.state)
		require.NoError(h.t, err)
	})
}

func (h *history) event() {
	s, standby := h.sites[h.dice.IntN(3)], h.sites[1+h.dice.IntN(2)]
	events := []struct {
		name string
		on   *operated
		do   func(*operated)
	}{
		{"copies are kept", s, h.keepCopies}, {"copies are kept", s, h.keepCopies},
		{"the nodes restart", s, func(s *operated) { h.locked(s.restart) }},
		{"nodes start with older disks", standby, func(s *operated) { h.setBack(s, false) }},
		{"kring recover", s, func(s *operated) { h.setBack(s, true) }},
		{"the coordinators are restored", s, func(s *operated) { h.replaceCoordinators(s, s.coordinator) }},
		{"the coordinators are rebuilt", s, func(s *operated) { h.replaceCoordinators(s, nil) }},
		{"the applier is killed", standby, func(s *operated) { s.applying.kill() }},
		{"the applier starts", standby, h.restartApplier}, {"the applier starts", standby, h.restartApplier},
		{"the backup is killed", s, func(s *operated) { s.saving.kill() }},
		{"the backup starts", s, func(s *operated) { h.restartBackup(s, h.dice.IntN(4) == 0) }},
		{"an older copy replaces the target", s, h.replaceTarget},
		{"a token is created", h.sites[0], h.createToken}, {"a token is revoked", s, h.revokeToken},
		{"the losses are released", s, h.release},
		{"a restore raises the versions", h.sites[0], h.raiseVersions},
		{"kring readonly", h.sites[0], h.switchWrites},
		{"time passes", s, func(*operated) { pass(time.Duration(h.dice.IntN(15)) * time.Second) }},
		{"a promotion", standby, h.promote},
	}
	e := events[h.dice.IntN(len(events))]
	h.say(e.on, e.name)
	e.do(e.on)
}

func (h *history) setBack(s *operated, override bool) {
	ids := h.dice.Perm(len(s.disks))[:1+h.dice.IntN(len(s.disks))]
	h.locked(func() {
		s.setBack(s.disks, ids, override)
		s.moment = 0
		if override && !s.fence().Standby() {
			s.recovered = append(s.recovered, max(h.millis, time.Now().UnixMilli()-1))
		}
		if s.clientKeys != nil {
			s.clientKeys = s.values()
		}
	})
}

func (h *history) raiseVersions(s *operated) {
	p := &process{site: s.site}
	var highest uint64
	h.locked(func() { highest = s.logs[0].last() })
	require.NoError(h.t, readback.RaiseVersions(h.t.Context(), p, p.common("restore"), highest, time.Minute))
}

var releaseCommand = regexp.MustCompile(`(?m)^kring backup release (\S+) (\S+)$`)

// release runs the commands that were printed for the target of a site.
func (h *history) release(s *operated) {
	p := &process{site: s.site}
	done := map[string]bool{}
	for _, words := range releaseCommand.FindAllStringSubmatch(h.said(), -1) {
		if words[1] != s.target.name || done[words[2]] {
			continue
		}
		moment, err := time.Parse(time.RFC3339, words[2])
		require.NoError(h.t, err)
		h.locked(func() { done[words[2]], s.recovered = true, nil })
		if _, err := backup.Release(h.t.Context(), nil, reached{s.target, p}, p.common("release"), moment); !errors.Is(err, archive.ErrNoBackup) {
			require.NoError(h.t, err)
		}
	}
}

func (h *history) replaceCoordinators(s *operated, saved []byte) {
	current := h.dice.IntN(4) > 0
	h.locked(func() {
		if !current && s.fence().Standby() { // the nodes have missed the last copy of the tokens
			s.state.Access, s.had = s.lastTokens, map[string]bool{}
		}
		s.replaceCoordinators(saved)
	})
}

func (h *history) replaceTarget(s *operated) {
	s.saving.kill()
	old := s.copied.copy()
	s.target.change(func() { s.target.files = old.files })
}

func (h *history) createToken(s *operated) {
	name := fmt.Sprint("token-", h.dice.Uint32())
	s.setToken(name, token(name, name))
}

func (h *history) revokeToken(s *operated) {
	var names []string
	h.locked(func() { names = s.tokens() })
	if name := names[h.dice.IntN(len(names))]; name != "root" && name != "anonymous" {
		s.setToken(name, nil)
		s.revoked[name] = time.Now()
	}
}

// finish waits for the end of a job, or sometimes kills it.
func (h *history) finish(j *job) error {
	if h.dice.IntN(3) == 0 {
		pass(time.Duration(h.dice.IntN(400)) * time.Millisecond)
		j.kill()
	}
	return j.wait()
}

func (h *history) switchWrites(s *operated) {
	p := &process{site: s.site}
	var closed bool
	h.locked(func() { closed = s.fence().Closed() })
	err := h.finish(s.start(p, func(ctx context.Context) (err error) {
		if closed {
			_, err = EnableWrites(ctx, p)
		} else {
			_, err = DisableWrites(ctx, p, 5*time.Second)
		}
		return err
	}))
	h.say(s, fmt.Sprint("was closed: ", closed, "; ", err))
}

func (h *history) promote(s *operated) {
	kind := h.dice.IntN(6)
	from, o := s.source.target, PromoteOptions{Lossless: kind < 3, Abandon: kind == 3}
	if kind == 4 {
		from = s.source.copied
	}
	var r *PromoteResult
	losses := s.losses
	err := h.finish(s.startPromotion(from, o, &r))
	h.say(s, fmt.Sprintf("from %s, lossless %t, abandon %t: %+v, %v", from.name, o.Lossless, o.Abandon, r, err))
	if err != nil || r.Earlier {
		return
	}
	h.locked(func() {
		if !r.Exact {
			require.True(h.t, o.Abandon)
			return
		}
		if s.seen != losses && s.read != losses {
			h.failf("the promotion has not read the keys")
		}
		h.checkMoment(s, r.Moment.UnixMilli())
		h.checkPromoted(s, r, o)
	})
}

func (h *history) checkPromoted(s *operated, r *PromoteResult, o PromoteOptions) {
	if o.Lossless && !r.SourceReadOnly || r.SourceReadOnly && s.source.losses == 0 && !maps.Equal(s.values(), s.source.values()) {
		h.failf("%s has lost writes", s.id)
	}
	for name, at := range h.sites[0].revoked {
		// The tokens are read every second at each link of a chain.
		if !r.TokensStale && slices.Contains(s.tokens(), name) && r.Moment.Sub(at) > 3*time.Second && !s.source.obeyed.Promoted {
			h.failf("%s has the revoked %s, and gives no warning", s.id, name)
		}
	}
}

// checkMoment checks the claim that a site has exactly the keys of a moment.
func (h *history) checkMoment(s *operated, moment int64) {
	if want, known := h.moments[moment]; !known || !maps.Equal(want, s.values()) {
		h.failf("%s claims the keys of %s, which are %v, and has %v", s.id, archive.FormatMoment(time.UnixMilli(moment)), want, s.values())
	}
	if moment < s.moment {
		h.failf("%s has gone back from %d to %d", s.id, s.moment, moment)
	}
	for _, at := range s.source.recovered {
		if s.moment != 0 && s.moment <= at && at < moment {
			h.failf("%s has followed the loss of %d without a release", s.id, at)
		}
	}
	s.moment = moment
}

// checkStatus checks what kring status says. It cannot know of older disks before an applier has read them.
func (h *history) checkStatus() {
	for _, s := range h.sites[1:] {
		if s.clientKeys != nil && (!maps.Equal(s.clientKeys, s.values()) || s.fence().Standby()) {
			h.failf("the promoted %s has %v instead of %v, and the fence %v", s.id, s.values(), s.clientKeys, s.fence())
		}
		p := s.state.Standby.GetProgress()
		if strings.Contains(p.GetProblem(), "has dropped writes") && s.source.losses == 0 {
			h.failf("%s has stopped, although its source has lost nothing", s.id)
		}
		if !s.fence().Standby() || !role.IsAtConsistentCut(s.state.Standby) || s.seen != s.losses {
			continue
		}
		h.checkMoment(s, p.GetMomentUnixMillis())
		for name, has := range s.had {
			s.had[name] = slices.Contains(s.tokens(), name)
			if _, own := s.revoked[name]; !has && s.had[name] && (own || s.source.source == nil) {
				h.failf("%s has revived %s", s.id, name)
			}
		}
		for _, name := range s.tokens() {
			s.had[name] = true
			if _, revoked := s.revoked[name]; revoked {
				h.failf("%s has revived %s", s.id, name)
			}
		}
	}
}

// heal ends the faults, and follows the remedies. Every standby must then catch up.
func (h *history) heal() {
	h.locked(func() { h.failing = 0 })
	_, err := EnableWrites(h.t.Context(), &process{site: h.sites[0].site})
	require.NoError(h.t, err)
	for _, s := range h.sites {
		h.say(s, "heals")
		h.restartBackup(s, false)
		if s.source != nil {
			h.restartApplier(s)
		}
	}
	h.sites[0].write()
	for _, s := range h.sites[1:] {
		limit := 3 * time.Minute
		for began, behind := time.Now(), true; behind && !h.t.Failed(); pass(time.Second) {
			var stuck bool
			h.locked(func() {
				h.checkStatus()
				behind = s.fence().Standby() && (!role.IsAtConsistentCut(s.state.Standby) || !maps.Equal(s.values(), s.source.values()))
				problem := s.state.Standby.GetProgress().GetProblem()
				stuck = behind && (problem == errPromotionRecorded.Error() || problem == errNoRecord.Error() && len(s.recordKeys()) == 0)
				if strings.Contains(problem, "may still be in transfer") { // interrupted pruning looks like a replica that lags
					limit = targetReplicationTimeout + 3*time.Minute
				}
			})
			if behind {
				h.release(s.source)
			}
			if stuck {
				_, err := s.promote(s.source.target, PromoteOptions{Abandon: true})
				require.NoError(h.t, err)
			}
			require.Less(h.t, time.Since(began), limit, "%s does not catch up", s.id)
		}
	}
}
