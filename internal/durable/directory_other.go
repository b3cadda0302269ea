//go:build !linux

package durable

// syncsDirectories knows only the file systems of Linux.
func syncsDirectories(string) bool { return false }
