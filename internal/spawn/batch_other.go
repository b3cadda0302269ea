//go:build !linux

package spawn

// UseBatchScheduling does nothing, because this system has no batch scheduling.
func UseBatchScheduling() error { return nil }
