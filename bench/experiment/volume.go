package experiment

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kringdb/kring/bench"
)

// SingleNode is a cluster with one node that accepts requests.
type SingleNode struct {
	Client bench.Target
	// Node returns the node's process, which changes with Restart.
	Node func() map[string]bench.ProcessRef
	// Restart kills the node and starts it again. It does not wait for the node.
	Restart func() error
	// Space returns the bytes that the node's data and its log take on the disk.
	Space func() (data, log int64, err error)
	// Close stops the processes and removes their data.
	Close func() error
}

// VolumeConfig describes what RunVolume stores.
type VolumeConfig struct {
	Data             // Keys is not used
	Bytes    []int64 // total size of all values, for each cluster
	Patience time.Duration
	Start    func(ctx context.Context) (*SingleNode, error)
	Progress
}

// spaceAmplificationGoal is the size of the data that a node should reach after overwrites and deletes, as a multiple
// of the values.
const spaceAmplificationGoal = 1.5

// Validate returns an error that names the wrong setting and the allowed values.
func (c *VolumeConfig) Validate() error {
	if len(c.Bytes) == 0 || c.Patience <= 0 {
		return errors.New("there must be 1 volume or more, and the patience must be above 0")
	}
	for _, bytes := range c.Bytes {
		if bytes < keepOneKeyIn*int64(c.ValueSize) {
			return fmt.Errorf("a volume must hold %d values or more", keepOneKeyIn)
		}
	}
	d := c.Data
	d.Keys = 1
	return d.Validate()
}

// RunVolume fills one node with each volume. It reads, restarts the node, overwrites all values and deletes most.
func RunVolume(ctx context.Context, c VolumeConfig) (*Volume, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	r := &Volume{Format: VolumeFormat, Started: time.Now().UTC(), ValueSize: c.ValueSize}
	for _, bytes := range c.Bytes {
		node, err := c.Start(ctx)
		if err != nil {
			return nil, err
		}
		run := volumeRun{VolumeConfig: c, node: node, report: r, figures: VolumeFigures{Bytes: bytes}}
		run.Keys = uint64(bytes) / uint64(c.ValueSize)
		if err := errors.Join(run.measure(ctx), node.Close()); err != nil {
			return nil, fmt.Errorf("%s: %w", formatGigabytes(bytes), err)
		}
		r.Volumes = append(r.Volumes, run.figures)
	}
	r.Elapsed = time.Since(r.Started).Seconds()
	return r, nil
}

// volumeRun measures one volume.
type volumeRun struct {
	VolumeConfig
	node    *SingleNode
	report  *Volume
	figures VolumeFigures
}

const (
	volumeWorkers = 64
	keepOneKeyIn  = 10 // one key in so many is not deleted
	// overwriteStride is a prime above any number of keys. As a stride, it overwrites the values of all files evenly,
	// which is the worst case for freeing space.
	overwriteStride = 1_000_000_007
)

func (v *volumeRun) measure(ctx context.Context) (err error) {
	f := &v.figures
	if f.Load, err = v.writeAllKeys(ctx, "load", 1); err != nil {
		return err
	}
	read, err := v.run(ctx, "get", v.node.Node(), bench.Config{Target: v.node.Client, Pace: bench.Pace{Workers: volumeWorkers}})
	if err == nil {
		err = read.Err()
	}
	if err != nil {
		return fmt.Errorf("read: %w", err)
	}
	f.Get = speedOf(read)
	v.report.Machine, v.report.Versions = read.Machine, read.Versions
	if f.RestartSeconds, err = v.restart(ctx); err != nil {
		return fmt.Errorf("restart: %w", err)
	}
	v.printf("%s: GET p99 %.2f ms, restart %.1f s", formatGigabytes(f.Bytes), f.Get.P99/1e3, f.RestartSeconds)
	if f.Overwrite, err = v.writeAllKeys(ctx, "overwrite", overwriteStride); err != nil {
		return err
	}
	if err := bench.Thin(ctx, v.node.Client, v.keys(), keepOneKeyIn, volumeWorkers); err != nil {
		return err
	}
	f.Deleted, err = v.awaitSpaceReclaimed(ctx, f.Bytes/keepOneKeyIn)
	v.printf("%s: after deleting, data is %.2f times the values after %.0f s", formatGigabytes(f.Bytes), f.Deleted.Data, f.Deleted.Seconds)
	return err
}

// writeAllKeys writes every key once. The figures include the node's work until its space has reached the goal.
func (v *volumeRun) writeAllKeys(ctx context.Context, step string, stride uint64) (w Writes, err error) {
	uses, err := bench.UseDuring(ctx, v.node.Node, func() error {
		loaded, err := bench.Load(ctx, bench.LoadConfig{
			Target: v.node.Client, Keys: v.keys(), Sizes: bench.FixedSize(v.ValueSize), Seed: v.Seed, Workers: volumeWorkers, Stride: stride,
		})
		if err != nil {
			return err
		}
		w.PerSecond = float64(loaded.Keys) / loaded.Elapsed.Seconds()
		w.Space, err = v.awaitSpaceReclaimed(ctx, v.figures.Bytes)
		return err
	})
	if err != nil {
		return w, fmt.Errorf("%s: %w", step, err)
	}
	bytes := float64(v.figures.Bytes)
	for _, u := range uses {
		w.CPU, w.Memory = u.CPUSeconds*1e9/bytes, u.PeakMemory
		if u.DiskWritten != nil {
			w.Disk = float64(*u.DiskWritten) / bytes
		}
	}
	v.printf("%s: %s %.0f values/s, %.2f disk bytes a byte, %.1f CPU s a GB, data %.2f times the values",
		formatGigabytes(v.figures.Bytes), step, w.PerSecond, w.Disk, w.CPU, w.Space.Data)
	return w, nil
}

// restart returns the seconds from the kill until the node returns a value again.
func (v *volumeRun) restart(ctx context.Context) (seconds float64, err error) {
	begun := time.Now()
	if err := v.node.Restart(); err != nil {
		return 0, err
	}
	err = v.poll(ctx, 20*time.Millisecond, func() bool {
		_, err := v.node.Client.Get(ctx, v.keys().Append(nil, v.Keys-1), nil)
		return err == nil
	})
	return time.Since(begun).Seconds(), err
}

// awaitSpaceReclaimed waits until the data has shrunk to the goal, or for Patience.
func (v *volumeRun) awaitSpaceReclaimed(ctx context.Context, live int64) (s Space, err error) {
	begun := time.Now()
	var failure error
	err = v.poll(ctx, time.Second, func() bool {
		var data, log int64
		data, log, failure = v.node.Space()
		s = Space{Data: float64(data) / float64(live), LogBytes: log, Seconds: time.Since(begun).Seconds()}
		return failure != nil || s.Data <= spaceAmplificationGoal
	})
	if errors.Is(err, errPollTimeout) {
		err = nil // the figure shows it
	}
	return s, errors.Join(err, failure)
}

var errPollTimeout = errors.New("not done within --patience")

func (v *volumeRun) poll(ctx context.Context, every time.Duration, done func() bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, v.Patience, errPollTimeout)
	defer cancel()
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for !done() {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-ticker.C:
		}
	}
	return nil
}
