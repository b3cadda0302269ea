//go:build !linux

package resources

// SplitCores does nothing, because this system cannot bind processes to cores.
func SplitCores() error { return nil }
