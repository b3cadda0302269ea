package e2e

import (
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// securable is a cluster of processes without identities, which then gets them.
type securable struct {
	*fixture
	dir string // the identities

	mu    sync.Mutex
	flags map[string][]string // identity flags of each member
}

func startSecurable(t *testing.T) *securable {
	t.Helper()
	kring, err := binary()
	require.NoError(t, err)
	dir := t.TempDir()
	layout, err := local.NewTopology(local.TopologySpec{Coordinators: 3, Nodes: 3, Gateways: 2, Partitions: 128, Dir: dir})
	require.NoError(t, err)
	s := &securable{dir: filepath.Join(dir, "identities"), flags: map[string][]string{}}
	runner := local.Processes{
		Binary: kring, LogDir: filepath.Join(dir, "logs"), Env: resources.SharedMachineEnv(len(layout.Members)),
		AdaptCommand: func(m local.Member, c *local.Command) {
			s.mu.Lock()
			defer s.mu.Unlock()
			c.Args = append(c.Args, s.flags[m.ID]...)
		},
	}
	s.fixture = startLaidOut(t, dir, layout, runner)
	return s
}

// identify restarts every member with its identity and these flags, under load.
func (s *securable) identify(t *testing.T, flags ...string) {
	t.Helper()
	members := s.Topology().Members
	last := len(members) - 1 // the load uses the last gateway until it is restarted itself
	restart := func(gateway int, m local.Member) {
		s.restart(t, gateway, m.ID, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.flags[m.ID] = append([]string{"--identity", filepath.Join(s.dir, string(m.Role)+".pem")}, flags...)
		})
	}
	s.loaded(t, 1, "", func(errors func() map[string]uint64) {
		for _, m := range members[:last] {
			restart(1, m)
		}
		t.Logf("all but %s restarted with %v: %v", members[last].ID, flags, errors())
	})
	s.loaded(t, 0, "", func(func() map[string]uint64) { restart(0, members[last]) })
}

// kring runs a command for operators with the administrator's identity.
func (s *securable) kring(t *testing.T, args ...string) (output string, err error) {
	t.Helper()
	kring, err := binary()
	require.NoError(t, err)
	args = append(args, "--identity", filepath.Join(s.dir, "admin.pem"), "--coordinator", s.Topology().FirstWithRole(local.Coordinator).Listen)
	out, err := exec.CommandContext(t.Context(), kring, args...).Output()
	return strings.TrimSpace(string(out)), err
}

// TestMoveToTLS gives a running cluster identities, replaces them, and then closes the cluster to everybody without a
// token. No request fails meanwhile, nor while all coordinators are down.
func TestMoveToTLS(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	s := startSecurable(t)
	a, err := identity.NewAuthority(local.ClusterName, 365*24*time.Hour)
	require.NoError(t, err)
	require.NoError(t, identity.Write(s.dir, a.Identities(), a.ClientCAs()))
	s.identify(t, "--insecure")
	s.identify(t, "--accept-insecure")
	s.identify(t)

	s.loaded(t, 0, "", func(errors func() map[string]uint64) {
		for step := 1; step <= 3; step++ {
			await.Until(t, "all members use the last files", func() bool {
				_, err := s.kring(t, "certs", "rotate", s.dir)
				return err == nil
			})
			t.Logf("step %d of the rotation: %v", step, errors())
		}
	})
	s.loaded(t, 0, "", func(func() map[string]uint64) { s.restart(t, 0, "n1", func() {}) })

	token, err := s.kring(t, "token", "create", "root", "--admin")
	require.NoError(t, err)
	_, err = s.kring(t, "token", "revoke", "anonymous")
	require.NoError(t, err)
	for i, base := range s.bases {
		_, err := s.rest[i].Cluster(t.Context())
		require.ErrorContains(t, err, "a token is needed")
		s.rest[i], err = rest.NewWithOptions([]string{base}, rest.Options{Token: token})
		require.NoError(t, err)
		t.Cleanup(s.rest[i].Close)
	}
	coordinators := s.Topology().MembersWithRole(local.Coordinator)
	s.loaded(t, 0, token, func(errors func() map[string]uint64) {
		for _, c := range coordinators {
			require.NoError(t, s.Kill(c.ID))
		}
		await.Until(t, "the gateway notices that no coordinator answers", func() bool {
			c, err := s.rest[0].Cluster(t.Context())
			return err == nil && !c.CoordinatorsReachable
		})
		t.Logf("without coordinators: %v", errors())
		for _, c := range coordinators {
			require.NoError(t, s.Start(c.ID))
		}
		require.NoError(t, s.rest[0].Wait(t.Context(), s.rest[0].Health))
	})
}
