//go:build linux && (amd64 || arm64)

package cold

import (
	"errors"
	"os"
	"runtime"
	"strconv"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const hasSystemCalls = true

// isUnsupported reports whether the file system, the kernel or a seccomp filter lacks a kind of read. A device can return
// the same codes, so an ordinary read must follow and report them.
func isUnsupported(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, unix.EPERM) || errors.Is(err, unix.EINVAL)
}

// readWithoutWait fills b if that needs neither the device nor a lock.
func readWithoutWait(fd uintptr, b []byte, offset int64) (complete, supported bool) {
	vector := unix.Iovec{Base: unsafe.SliceData(b), Len: uint64(len(b))}
	n, _, errno := syscall.Syscall6(
		unix.SYS_PREADV2, fd, uintptr(unsafe.Pointer(&vector)), 1, uintptr(offset), 0, unix.RWF_NOWAIT)
	return errno == 0 && int(n) == len(b), errno == 0 || !isUnsupported(errno)
}

// readDirect is readBlocking with direct I/O. It opens the file for each read, so that a table keeps one descriptor.
func readDirect(fd uintptr, b []byte, offset int64) (n int, took time.Duration, supported bool) {
	direct, err := unix.Open("/proc/self/fd/"+strconv.Itoa(int(fd)), unix.O_RDONLY|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, 0, !isUnsupported(err)
	}
	n, took = readBlocking(uintptr(direct), b, offset)
	return n, took, unix.Close(direct) == nil
}

// readBlocking returns the number of bytes that it has read; -1: it has failed.
//
//go:nosplit
func readBlocking(fd uintptr, b []byte, offset int64) (n int, took time.Duration) {
	address := uintptr(unsafe.Pointer(unsafe.SliceData(b))) // the stack cannot move before the call ends
	read, took, _ := callBlocking(unix.SYS_PREAD64, fd, address, uintptr(len(b)), uintptr(offset))
	runtime.KeepAlive(b)
	return int(read), took
}

// writeBack writes a range from the page cache to the device. That does not make it durable. The call
// consumes the write-back error of the file, so no later sync reports it.
func writeBack(fd uintptr, offset, length int64) (time.Duration, error) {
	const flags = unix.SYNC_FILE_RANGE_WRITE | unix.SYNC_FILE_RANGE_WAIT_AFTER
	_, took, errno := callBlocking(unix.SYS_SYNC_FILE_RANGE, fd, uintptr(offset), uintptr(length), flags)
	if errno == 0 {
		return took, nil
	}
	return took, os.NewSyscallError("sync_file_range", errno)
}

// callBlocking makes a system call that waits for the device.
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
func callBlocking(call, a, b, c, d uintptr) (result uintptr, took time.Duration, errno syscall.Errno) {
	entersyscallblock()
	began := nanotime()
	result, _, errno = syscall.RawSyscall6(call, a, b, c, d, 0, 0)
	took = time.Duration(nanotime() - began)
	exitsyscall()
	return result, took, errno
}

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

//go:linkname nanotime runtime.nanotime
func nanotime() int64
