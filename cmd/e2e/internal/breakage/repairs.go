package breakage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/internal/chaos"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/backoff"
)

// Repairs implements faults.Repairs.
type Repairs struct {
	Cluster *chaos.Cluster
	Disks   *Disks
}

var _ faults.Repairs = Repairs{}

// FlipValue implements faults.Repairs. The value must be new, so that it is in the log.
func (r Repairs) FlipValue(id string, value []byte, random func(n int) int) (string, error) {
	names, err := filepath.Glob(filepath.Join(r.Disks.Dir(id), "log", "*.log"))
	if err != nil {
		return "", err
	}
	const newest = 8 // files, among them the next segment and spare ones
	for _, name := range slices.Backward(names[max(len(names)-newest, 0):]) {
		content, err := os.ReadFile(name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
		if at := bytes.LastIndex(content, value); at >= 0 {
			return flipBit(name, int64(at+random(len(value))), random)
		}
	}
	return "", fmt.Errorf("the log of %s: %w", id, faults.ErrNothingThere)
}

// Check implements faults.Repairs.
func (r Repairs) Check(ctx context.Context) error {
	const pollInterval, stallTimeout = 250 * time.Millisecond, 2 * time.Minute
	// The time of a check grows with the data, so only its progress has a limit.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stalled := time.AfterFunc(stallTimeout, cancel)
	defer stalled.Stop()
	v, err := r.Cluster.REST().StartCheck(ctx)
	for read := uint64(0); err == nil && slices.ContainsFunc(v.Nodes, func(n api.NodeCheck) bool { return n.Running }); {
		var sum uint64
		for i := range v.Nodes {
			sum += v.Nodes[i].Bytes + uint64(v.Nodes[i].Partitions)
		}
		if sum != read {
			read = sum
			stalled.Reset(stallTimeout)
		}
		backoff.Sleep(ctx, pollInterval)
		v, err = r.Cluster.REST().CheckStatus(ctx)
	}
	if err != nil {
		return fmt.Errorf("check: %w", err)
	}
	for i := range v.Nodes {
		if n := &v.Nodes[i]; n.Damage != "" || n.LostValues > 0 || len(n.Differences) > 0 {
			return fmt.Errorf("after the check of %s: damage %q, lost keys %q, differences %v", n.Node, n.Damage, n.LostKeys, n.Differences)
		}
	}
	return nil
}

// Repaired implements faults.Repairs.
func (r Repairs) Repaired(ctx context.Context, id string) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, chaos.CompareCopiesTimeout)
	defer cancel()
	v, err := r.Cluster.REST().CheckStatus(ctx)
	if err != nil {
		return 0, err
	}
	if i := slices.IndexFunc(v.Nodes, func(n api.NodeCheck) bool { return n.Node == id }); i >= 0 {
		return v.Nodes[i].Repaired, nil
	}
	return 0, fmt.Errorf("%s does not report its check", id)
}
