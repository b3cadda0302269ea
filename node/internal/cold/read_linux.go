//go:build linux && (amd64 || arm64)

package cold

import (
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const hasSystemCalls = true

// readCached fills b if the page cache has all of it.
func readCached(fd uintptr, b []byte, offset int64) outcome {
	vector := unix.Iovec{Base: unsafe.SliceData(b), Len: uint64(len(b))}
	n, _, errno := syscall.Syscall6(
		unix.SYS_PREADV2, fd, uintptr(unsafe.Pointer(&vector)), 1, uintptr(offset), 0, unix.RWF_NOWAIT)
	switch errno {
	case unix.EAGAIN:
		return miss
	case unix.EOPNOTSUPP, unix.ENOSYS, unix.EPERM: // the file system, the kernel, a seccomp filter
		return unsupported
	}
	if errno == 0 && int(n) == len(b) {
		return hit
	}
	return incomplete
}

// readBlocking reads b, and reports whether it has read all of it.
//
// A goroutine in an ordinary system call keeps its processor until the runtime's monitor takes it away, up to 10 ms
// later. Two reads would stop a node with two processors. So this call hands its processor over first. Go keeps the
// three functions of the runtime available for such use (go.dev/issue/67401).
//
// Without a processor, the goroutine must neither allocate nor grow its stack. took excludes the wait for the next
// processor, which would make a busy node seem cold.
//
//go:nosplit
//go:norace
//go:nocheckptr
func readBlocking(fd uintptr, b []byte, offset int64) (took time.Duration, ok bool) {
	entersyscallblock()
	began := nanotime()
	n, _, errno := syscall.RawSyscall6(
		unix.SYS_PREAD64, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), uintptr(offset), 0, 0)
	took = time.Duration(nanotime() - began)
	exitsyscall()
	return took, errno == 0 && int(n) == len(b)
}

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

//go:linkname nanotime runtime.nanotime
func nanotime() int64
