package coordinator

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/role"
	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/access"
)

// maxStandbyProgressBytes bounds the report of a standby's applier.
const maxStandbyProgressBytes = 2 << 10

// fenceServer serves the calls for read-only clusters and standbys. coordinator/state/fence.go has the rules.
type fenceServer struct {
	kringv1.UnimplementedFenceControlServiceServer
	c *Coordinator
}

func (s fenceServer) ChangeFence(ctx context.Context, req *kringv1.ChangeFenceRequest) (*kringv1.FenceState, error) {
	return runOperatorChange(ctx, s.c, "ChangeFence", req, s.changeFence, peerClient.ChangeFence)
}

func (s fenceServer) NoteStandby(ctx context.Context, req *kringv1.NoteStandbyRequest) (*kringv1.FenceState, error) {
	return runOnLeader(ctx, s.c, "NoteStandby", req, s.updateStandbyNote, peerClient.NoteStandby)
}

func (s fenceServer) changeFence(_ context.Context, req *kringv1.ChangeFenceRequest) (*kringv1.FenceState, error) {
	if n := len(req.GetTokens().GetTokens()); n > access.MaxTokens {
		return nil, kverr.Newf(kverr.BadRequest, "%d tokens, at most %d are possible", n, access.MaxTokens)
	}
	for _, t := range req.GetTokens().GetTokens() {
		if err := access.Check(t); err != nil {
			return nil, err
		}
	}
	req.ReplacesRanges = req.GetReplacesRanges() && s.c.mapFeed.table().Settings.Level >= clusterlevel.RestoreOwners
	switch next := req.GetNext(); {
	case len(next.GetRestoring()) > restoring.MaxBytes:
		return nil, kverr.Newf(kverr.BadRequest, "the closed ranges have more than %d bytes", restoring.MaxBytes)
	case next != nil:
		next.Restoring = []byte(restoring.ClosedIn(string(next.GetRestoring())))
	}
	return s.proposeFenceCommand("change_fence", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_ChangeFence{ChangeFence: req}})
}

// updateStandbyNote also proposes an empty request, so that the answer has everything that was decided before.
func (s fenceServer) updateStandbyNote(ctx context.Context, req *kringv1.NoteStandbyRequest) (*kringv1.FenceState, error) {
	if err := checkNoRollback(ctx, s.c); err != nil {
		return nil, err
	}
	if p := req.GetProgress(); proto.Size(p) > maxStandbyProgressBytes || len(p.GetTarget()) > ring.MaxTargetNameBytes {
		return nil, kverr.New(kverr.BadRequest, "the progress of the standby is too long")
	}
	req.NewestLevel = levelToRecord(req.GetNewestLevel())
	return s.proposeFenceCommand("note_standby", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_NoteStandby{NoteStandby: req}})
}

func (s fenceServer) proposeFenceCommand(name string, cmd *kringv1.CoordinatorCommand) (*kringv1.FenceState, error) {
	if err := s.c.checkCanPropose(); err != nil {
		return nil, err
	}
	state.DiscardUnknown(cmd.ProtoReflect())
	if _, err := s.c.proposeIdempotent(name, cmd); err != nil {
		return nil, err
	}
	m := s.c.fsm
	m.mu.Lock()
	defer m.mu.Unlock()
	return role.FenceStateOf(m.state.Table, m.state.Standby, m.state.Access), nil
}

// fenceNewCluster obeys Config.BootstrapReadOnly before the cluster forms. No write can be in flight yet.
func (l *leader) fenceNewCluster() error {
	if !l.cfg.BootstrapReadOnly {
		return nil
	}
	for _, mode := range []ring.FenceMode{ring.FenceClosing, ring.FenceReadOnly} {
		settings, _ := l.fsm.settingsAndStandby()
		if settings.Fence.Mode == ring.FenceReadOnly {
			break
		}
		req := &kringv1.ChangeFenceRequest{Number: settings.Fence.Number, Next: &kringv1.Fence{Mode: kringv1.Fence_Mode(mode)}}
		if _, err := l.propose("change_fence", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_ChangeFence{ChangeFence: req}}); err != nil {
			return err
		}
	}
	return nil
}

// settingsAndStandby returns the settings, and the note of a standby, which must not be modified.
func (m *stateMachine) settingsAndStandby() (ring.Settings, *kringv1.StandbyNote) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Table.Settings, m.state.Standby
}

// redactedStandbyNote returns the note of a standby without the names of tokens; nil: the cluster is no standby.
func redactedStandbyNote(s *state.State) *kringv1.StandbyNote {
	if !s.Table.Settings.Fence.Standby() {
		return nil
	}
	n := s.Standby
	return &kringv1.StandbyNote{
		Progress: n.GetProgress(), NotedUnixMillis: n.GetNotedUnixMillis(), CurrentUnixMillis: n.GetCurrentUnixMillis(), Lost: n.GetLost(),
	}
}

func (m *metrics) addFenceMetrics(c *Coordinator) {
	m.addGauge("read_only", "1 while the cluster refuses the writes of clients: it is read-only, or a standby.", func() float64 {
		settings, _ := c.fsm.settingsAndStandby()
		return boolToFloat(settings.Fence.Closed())
	})
	m.addGauge("standby_lag_seconds", "The age of the source's newest state that this standby has; 0: the cluster is no standby.", func() float64 {
		settings, note := c.fsm.settingsAndStandby()
		if !settings.Fence.Standby() {
			return 0
		}
		return max(time.Since(time.UnixMilli(note.GetCurrentUnixMillis())).Seconds(), 0)
	})
}
