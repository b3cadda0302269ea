//go:build unix

package service

import (
	"os"
	"syscall"
)

// maxFileDescriptors bounds the search for sockets if the number of open files has no limit.
const maxFileDescriptors = 1 << 20

// closeSockets closes all TCP and UDP sockets of the process. It tries every possible file descriptor, because listing
// them needs another open file, and there may be none left. The process must end soon after it.
func closeSockets() {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil || limit.Cur > maxFileDescriptors {
		limit.Cur = maxFileDescriptors
	}
	for fd := int(os.Stderr.Fd()) + 1; uint64(fd) < limit.Cur; fd++ {
		address, err := syscall.Getsockname(fd)
		if err != nil {
			continue
		}
		switch address.(type) {
		case *syscall.SockaddrInet4, *syscall.SockaddrInet6:
			_ = syscall.Close(fd) // the process ends, so an error does not matter
		}
	}
}
