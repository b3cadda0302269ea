package breakage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kringdb/kring/cmd/internal/chaos"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

// second is the cluster that StartSecond starts.
type second struct {
	layout  *local.Topology // nil before the first start
	cluster *local.Cluster
	rest    *rest.Client
	bridged bool     // the members in bridges also join the first cluster
	misled  bool     // the gateway also joins one address of the first cluster
	written []string // keys; each has itself as its value
}

// keysAtOnce is how many keys each StartSecond writes.
const keysAtOnce = 50

// bridges are the members of the second cluster that also join the addresses of the first one. They know their cluster
// from their directories. A gateway has none, so it follows most of its addresses.
var bridges = []string{"c1", "n1"}

// StartSecond implements faults.Strangers.
func (s *Strangers) StartSecond(ctx context.Context) error {
	two := &s.second
	if two.layout == nil {
		if err := s.layOut(); err != nil {
			return err
		}
	}
	two.cluster = local.New(two.layout, local.Processes{
		Binary: s.runner.Binary, LogDir: filepath.Join(s.dir, "logs", "second"), Env: s.runner.Env, Adapt: s.joinBoth,
	})
	if err := two.cluster.StartAll(); err != nil {
		return err
	}
	if err := two.cluster.WaitHealthy(ctx); err != nil {
		return fmt.Errorf("the second cluster: %w", err)
	}
	if !two.bridged {
		two.bridged = true
		if err := two.restart(ctx, bridges...); err != nil {
			return fmt.Errorf("the second cluster: %w", err)
		}
	}
	for range keysAtOnce {
		key := fmt.Sprintf("second/%d", len(two.written))
		two.written = append(two.written, key)
		if _, err := two.rest.Put(ctx, []byte(key), []byte(key), rest.PutOptions{}); err != nil {
			return fmt.Errorf("write to the second cluster: %w", err)
		}
	}
	// A gateway has no directory, so it must find its cluster again. Its coordinators run now, and outvote a wrong address.
	two.misled = true
	defer func() { two.misled = false }()
	return two.restart(ctx, two.layout.First(local.Gateway).ID)
}

// layOut gives the second cluster its addresses and directories.
func (s *Strangers) layOut() error {
	layout, err := local.NewTopology(local.Request{Dir: filepath.Join(s.dir, "second"), Coordinators: 3, Nodes: 2, Gateways: 1, Partitions: 32})
	if err != nil {
		return err
	}
	for i := range layout.Members {
		if err := layout.Members[i].Place(s.host); err != nil {
			return err
		}
	}
	s.second.rest, err = rest.New([]string{layout.First(local.Gateway).Endpoint()})
	s.second.layout = layout
	return err
}

// joinBoth adds addresses of the first cluster to --join of the bridges and the gateway.
func (s *Strangers) joinBoth(m local.Member, c *local.Command) {
	at, first := slices.Index(c.Args, "--join")+1, s.first.Local().Topology().Join()
	switch {
	case s.second.bridged && slices.Contains(bridges, m.ID):
		c.Args[at] = strings.Join(append(first, c.Args[at]), ",")
	case s.second.misled && m.Role == local.Gateway:
		c.Args[at] = first[0] + "," + c.Args[at]
	}
	if s.runner.Adapt != nil {
		s.runner.Adapt(m, c)
	}
}

// restart stops and starts members, one after the other.
func (t *second) restart(ctx context.Context, ids ...string) error {
	for _, id := range ids {
		err := t.cluster.Stop(id)
		if err == nil {
			err = t.cluster.Start(id)
		}
		if err == nil {
			err = t.cluster.WaitHealthy(ctx)
		}
		if err != nil {
			return fmt.Errorf("restart of %s: %w", id, err)
		}
	}
	return nil
}

// EndSecond implements faults.Strangers.
func (s *Strangers) EndSecond() error {
	if s.second.cluster == nil {
		return nil
	}
	var failures []error
	for _, m := range s.second.layout.Members {
		if s.second.cluster.Running(m.ID) {
			failures = append(failures, s.second.cluster.Kill(m.ID))
		}
	}
	return errors.Join(append(failures, s.second.cluster.Failed())...)
}

// CheckSecond implements faults.Strangers.
func (s *Strangers) CheckSecond(ctx context.Context) (keys int, wrong []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, chaos.CopiesTimeout)
	defer cancel()
	two := &s.second
	for _, key := range two.written {
		value, err := two.get(ctx, key)
		if err != nil {
			return 0, nil, err
		}
		if value != key {
			wrong = append(wrong, fmt.Sprintf("%s has the value %.40q", key, value))
		}
	}
	copies := &api.Copies{}
	if err := two.rest.JSON(ctx, api.CopiesPath, nil, copies); err != nil {
		return 0, nil, err
	}
	if copies.Keys != uint64(len(two.written)) {
		wrong = append(wrong, fmt.Sprintf("%d keys are there, and %d were written", copies.Keys, len(two.written)))
	}
	return len(two.written), wrong, nil
}

// get returns the value of a key. The value of an absent key is empty.
func (t *second) get(ctx context.Context, key string) (string, error) {
	a, err := t.rest.Get(ctx, []byte(key))
	var problem *rest.Problem
	if errors.As(err, &problem) && problem.Status == http.StatusNotFound {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	value, err := io.ReadAll(a.Body)
	return string(value), errors.Join(err, a.Body.Close())
}
