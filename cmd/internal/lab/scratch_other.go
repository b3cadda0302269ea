//go:build !linux

package lab

// onDisk accepts every directory. It checks the file system on Linux only.
func onDisk(string) error { return nil }
