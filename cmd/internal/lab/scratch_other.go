//go:build !linux

package lab

// checkOnDisk accepts every directory. It checks the file system on Linux only.
func checkOnDisk(string) error { return nil }
