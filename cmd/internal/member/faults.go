//go:build faults

package member

import (
	"os"

	"github.com/kringdb/kring/internal/faultdir"
)

// init lets the files of package faultdir break the coordinator's log. Only builds with the tag "faults" contain it.
func init() {
	dir := faultdir.Dir(os.Getenv(faultdir.EnvVar))
	if dir == "" {
		return
	}
	diskFault = func(operation string) error {
		dir.Hang(operation, "log")
		return dir.Fail(operation, "log")
	}
}
