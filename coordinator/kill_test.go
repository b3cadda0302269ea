package coordinator

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// childVariable makes this test binary run as a coordinator. Its own process can be killed at any instruction.
const childVariable = "KRING_TEST_COORDINATOR"

type child struct {
	ID, Dir, GRPC, Raft, Gossip string
	Join                        []string
	Scale                       *scaleChild // nil: a small cluster
}

// runChild runs the coordinator of a child process. It stops when its standard input ends, so that no child outlives
// the test.
func runChild(encoded string) error {
	var c child
	if err := json.Unmarshal([]byte(encoded), &c); err != nil {
		return err
	}
	talk, err := gossip.New(gossip.Config{
		ClusterName: "kill", ID: c.ID, Role: gossip.RoleCoordinator, BindAddr: c.Gossip, GRPCAddress: c.GRPC, RaftAddress: c.Raft,
		Join: c.Join,
	})
	if err != nil {
		return err
	}
	cfg := DefaultConfig()
	cfg.ID, cfg.DataDir, cfg.Gossip, cfg.RaftTimeout = c.ID, c.Dir, talk, testRaftTimeout
	cfg.LeaderlessAfter = 3 * testRaftTimeout
	cfg.BootstrapCoordinators, cfg.BootstrapNodes, cfg.Partitions, cfg.Replicas, cfg.MinInSync = 3, 1, 16, 1, 1
	if cfg.Listener, err = net.Listen("tcp", c.GRPC); err != nil {
		return err
	}
	if cfg.RaftListener, err = net.Listen("tcp", c.Raft); err != nil {
		return err
	}
	if c.Scale != nil {
		c.Scale.apply(&cfg)
	}
	coordinator, err := New(cfg)
	if err != nil {
		return err
	}
	if c.Scale != nil {
		coordinator.gossipMembers = c.Scale.gossipOf(talk.Members)
		if err := c.Scale.serveProfiles(); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		_, _ = io.Copy(io.Discard, bufio.NewReader(os.Stdin)) // with or without an error, the parent is gone
	}()
	go func() { _ = talk.Run(ctx) }() // an error would be a defect of gossip, which has its own tests
	return coordinator.Run(ctx)
}

// TestKilledWhileBootstrapping kills three coordinators with SIGKILL at random moments of their bootstrap. They must
// always form one cluster, and its id must never change.
func TestKilledWhileBootstrapping(t *testing.T) {
	slowtest.Mark(t)
	r := rand.New(rand.NewPCG(7, 7))
	c := prepareCluster(t, 3, 1)
	var running []*exec.Cmd
	kill := func() {
		for _, cmd := range running {
			require.NoError(t, cmd.Process.Kill())
		}
		for _, cmd := range running {
			require.Error(t, cmd.Wait(), "killed")
		}
		running = nil
	}
	begin := func() {
		for _, p := range c.processes {
			encoded, err := json.Marshal(child{p.id, p.dir, p.grpc, p.raft, p.gossip, p.join, nil})
			require.NoError(t, err)
			cmd := exec.Command(os.Args[0])
			cmd.Env = append(os.Environ(), childVariable+"="+string(encoded))
			cmd.Stderr = os.Stderr
			_, err = cmd.StdinPipe() // closed by Wait, or when this process ends
			require.NoError(t, err)
			require.NoError(t, cmd.Start())
			running = append(running, cmd)
			p.dial()
		}
	}
	defer func() { kill() }()
	id := ""
	for round := range 8 {
		begin()
		if round < 7 {
			pause := time.NewTimer(50*time.Millisecond + time.Duration(r.Int64N(int64(900*time.Millisecond))))
			<-pause.C // the test varies the moment of the kill
			if known := clusterID(t, c); known != "" {
				require.True(t, id == "" || id == known, "the cluster id changed")
				id = known
			}
			kill()
			continue
		}
		await.Until(t, "one cluster", func() bool {
			known := clusterID(t, c)
			require.True(t, known == "" || id == "" || id == known, "the cluster id changed")
			return known != ""
		})
	}
	n := newNode(1)
	_, err := n.register(t, c.processes[1])
	require.NoError(t, err)
	await.Until(t, "formation", func() bool {
		resp, err := c.processes[2].client().GetCluster(timeout(t), &kringv1.GetClusterRequest{})
		return err == nil && resp.GetFormed()
	})
}

// clusterID returns the cluster id that the coordinators know, or an empty string. All that know one must agree.
func clusterID(t *testing.T, c *cluster) string {
	t.Helper()
	id := ""
	for _, p := range c.processes {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		resp, err := p.client().GetCluster(ctx, &kringv1.GetClusterRequest{})
		cancel()
		if err != nil || resp.GetSettings().GetClusterId() == "" {
			continue
		}
		require.True(t, id == "" || id == resp.GetSettings().GetClusterId(), "two clusters")
		id = resp.GetSettings().GetClusterId()
	}
	return id
}
