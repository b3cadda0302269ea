//go:build unix

package resources

import (
	"math"
	"syscall"
)

// MaxOpenFiles returns how many files and sockets the process may have open; 0: unknown. Go raises the soft limit to the
// hard one when a program starts.
func MaxOpenFiles() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return int(min(limit.Cur, math.MaxInt32))
}
