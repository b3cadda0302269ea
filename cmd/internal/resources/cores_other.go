//go:build !linux

package resources

import "runtime"

func allowedCores() float64 { return float64(runtime.NumCPU()) }

// SplitCores does nothing, because this system cannot bind processes to cores.
func SplitCores() error { return nil }
