//go:build faults

package store

import (
	"os"

	"github.com/kringdb/kring/internal/faultdir"
	"github.com/kringdb/kring/node/store/internal/faultfs"
)

// With the build tag faults, another process can inject faults into the default file system (package faultdir).
func init() {
	if dir := os.Getenv(faultdir.EnvVar); dir != "" {
		defaultFS = faultfs.Wrap(defaultFS, dir)
	}
}
