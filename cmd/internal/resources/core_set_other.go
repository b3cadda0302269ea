//go:build !linux

package resources

import (
	"runtime"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// CoreSetMeter knows only the number of cores on this system.
type CoreSetMeter struct{}

// Cores returns how many cores this process can keep busy.
func (*CoreSetMeter) Cores() float64 { return float64(min(runtime.NumCPU(), runtime.GOMAXPROCS(0))) }

// Measure returns nil.
func (*CoreSetMeter) Measure() *kringv1.CoreSet { return nil }

// DiskID returns 0, which stands for an unknown file system.
func DiskID(string) uint64 { return 0 }
