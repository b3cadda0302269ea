//go:build !linux

package resources

import kringv1 "github.com/kringdb/kring/proto/kring/v1"

// CoreSetMeter measures nothing on this system.
type CoreSetMeter struct{}

// Measure returns nil.
func (*CoreSetMeter) Measure() *kringv1.CoreSet { return nil }
