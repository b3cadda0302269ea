//go:build !linux

package resources

// memoryBytes returns 0, which means unknown.
func memoryBytes() uint64 { return 0 }
