// Package diagnosis collects what is needed to find the cause of a problem, for `kring debug`.
//
// Each member has a Source, which describes its process. A gateway has a Relay, which asks coordinators and nodes for
// their reports, so that an operator needs to reach only the gateway. Collect writes all reports into one archive.
package diagnosis

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"runtime"
	"runtime/pprof"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/cmd/internal/logging"
	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// MaxProfileDuration limits the duration of a CPU profile.
const MaxProfileDuration = 20 * time.Second

// logFile is the name of a member's recent log lines in its Report.
const logFile = "log.txt"

// Report is the description of one member.
type Report = kringv1.GetDiagnosisResponse

// Process says how a process was started.
type Process struct {
	Version string
	// Settings are the values of all flags. No flag holds a secret: identities and tokens are in files and variables.
	Settings map[string]string
}

// Source describes this process.
type Source struct {
	kringv1.UnimplementedDiagnosisServiceServer
	Process Process
	Metrics prometheus.Gatherer
}

// Register adds the service to the gRPC server of a member.
func (s *Source) Register(server grpc.ServiceRegistrar) {
	kringv1.RegisterDiagnosisServiceServer(server, s)
}

// GetDiagnosis returns all files that it can create, and a problem for each other one.
func (s *Source) GetDiagnosis(ctx context.Context, req *kringv1.GetDiagnosisRequest) (*Report, error) {
	r := &Report{Files: map[string][]byte{logFile: logging.Recent()}}
	add := func(name string, write func(io.Writer) error) {
		var b bytes.Buffer
		if err := write(&b); err != nil {
			r.Problems = append(r.Problems, name+": "+err.Error())
			return
		}
		r.Files[name] = b.Bytes()
	}
	add("settings.yaml", s.writeSettings)
	add("metrics.txt", func(w io.Writer) error { return s.writeMetrics(ctx, w) })
	add("heap.pprof", func(w io.Writer) error { return pprof.Lookup("heap").WriteTo(w, 0) })
	// This format groups equal stacks, and has no arguments of functions, which could be parts of values.
	add("goroutines.txt", func(w io.Writer) error { return pprof.Lookup("goroutine").WriteTo(w, 1) })
	if d := min(time.Duration(req.GetProfileMillis())*time.Millisecond, MaxProfileDuration); d > 0 {
		add("cpu.pprof", func(w io.Writer) error { return writeCPUProfile(ctx, w, d) })
	}
	return r, nil
}

func (s *Source) writeSettings(w io.Writer) error {
	text := fmt.Appendf(nil, "# kring %s, %s, %s/%s, %d processors, pid %d, at %s\n", s.Process.Version, runtime.Version(), runtime.GOOS,
		runtime.GOARCH, runtime.NumCPU(), os.Getpid(), time.Now().UTC().Format(time.RFC3339Nano))
	for _, name := range slices.Sorted(maps.Keys(s.Process.Settings)) {
		text = fmt.Appendf(text, "%s: %q\n", name, s.Process.Settings[name])
	}
	_, err := w.Write(text)
	return err
}

// metricsTimeout limits the wait for metrics. Some need a lock, which a member that hangs may hold.
const metricsTimeout = 5 * time.Second

// sharedCalls lets concurrent calls use one result. A process can take only one CPU profile at a time, but may run several
// members.
var sharedCalls singleflight.Group

func (s *Source) writeMetrics(ctx context.Context, w io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, metricsTimeout)
	defer cancel()
	return writeShared(ctx, w, fmt.Sprintf("metrics %p", s), func(b io.Writer) error {
		families, err := s.Metrics.Gather()
		if err != nil {
			return err
		}
		for _, family := range families {
			if _, err := expfmt.MetricFamilyToText(b, family); err != nil {
				return err
			}
		}
		return nil
	})
}

func writeCPUProfile(ctx context.Context, w io.Writer, d time.Duration) error {
	return writeShared(ctx, w, "cpu", func(b io.Writer) error {
		if err := pprof.StartCPUProfile(b); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
		backoff.Sleep(ctx, d)
		return nil
	})
}

// writeShared copies the output of write to w. If a call with this key is in progress, it uses the output of that one.
func writeShared(ctx context.Context, w io.Writer, key string, write func(io.Writer) error) error {
	done := sharedCalls.DoChan(key, func() (any, error) {
		var b bytes.Buffer
		err := write(&b)
		return b.Bytes(), err
	})
	select {
	case <-ctx.Done():
		return ctx.Err()
	case result := <-done:
		if result.Err != nil {
			return result.Err
		}
		_, err := w.Write(result.Val.([]byte))
		return err
	}
}
