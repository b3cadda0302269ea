//go:build !linux

package wal

import "github.com/cockroachdb/pebble/v2/vfs"

// withoutReadahead does nothing: only Linux needs it.
func withoutReadahead(vfs.File) (restore func()) { return func() {} }
