//go:build sim

package sim

import (
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"runtime/pprof"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// This file has all that the simulation needs of Go's runtime and of the kernel.

// In a bubble, time passes only while all goroutines wait, and a wait for a mutex does not count (golang.org/issue/77687). But
// crypto/tls and net/http read from connections under a mutex, and a disk that hangs does so under the locks of its log. So the simulation
// makes these waits count. The linker allows that with -checklinkname=0.
//
//go:linkname idleReasons runtime.isIdleInSynctest
var idleReasons [32]bool

//go:linkname waitReasons runtime.waitReasonStrings
var waitReasons [32]string

// goroutineLabels identifies the labels of the caller, which a goroutine inherits from its creator.
//
//go:linkname goroutineLabels runtime/pprof.runtime_getProfLabel
func goroutineLabels() unsafe.Pointer

func letTimePassAtMutexes(t *testing.T) {
	found := 0
	for i, reason := range &waitReasons {
		if strings.HasPrefix(reason, "sync.Mutex.") || strings.HasPrefix(reason, "sync.RWMutex.") {
			idleReasons[i], found = true, found+1
		}
	}
	require.Equal(t, 3, found, "%s names its waits for mutexes differently: adapt this function", runtime.Version())
}

// confine makes the kernel end the process, with a stack trace, if it opens a socket for IP. So a missing seam cannot reach a real
// address. Syncs of real files return at once: the simulation decides what a power cut loses.
func confine(t *testing.T) {
	const load, equals, answer = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, unix.BPF_RET | unix.BPF_K
	const callNumber, firstArgument = 0, 16 // offsets in struct seccomp_data
	filter := []unix.SockFilter{
		{Code: load, K: callNumber},
		{Code: equals, K: unix.SYS_FSYNC, Jt: 7},
		{Code: equals, K: unix.SYS_FDATASYNC, Jt: 6},
		{Code: equals, K: unix.SYS_SOCKET, Jf: 3},
		{Code: load, K: firstArgument},
		{Code: equals, K: unix.AF_INET, Jt: 2},
		{Code: equals, K: unix.AF_INET6, Jt: 1},
		{Code: answer, K: unix.SECCOMP_RET_ALLOW},
		{Code: answer, K: unix.SECCOMP_RET_TRAP},
		{Code: answer, K: unix.SECCOMP_RET_ERRNO}, // the error number is 0
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	require.NoError(t, unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC, uintptr(unsafe.Pointer(&program)))
	require.Zero(t, errno, "seccomp")
}

// stallAfter is the CPU time, and a tenth of the real time, in which virtual time must advance by a second.
const stallAfter = 30 * time.Second

// inBubble runs f on virtual time, and then ends the process with f's exit code. A bubble cannot end in another way, because
// crashed members leave goroutines behind. Pools of channels belong to one bubble, so a process cannot run a second one.
func inBubble(t *testing.T, f func() (code int)) {
	confine(t)
	signal.Notify(make(chan os.Signal, 1), syscall.SIGUSR2) // starts the goroutines of package signal outside the bubble
	if *profile != "" {
		file, err := os.Create(*profile)
		require.NoError(t, err)
		require.NoError(t, pprof.StartCPUProfile(file))
	}
	var seconds atomic.Int64
	ended, today := make(chan int, 1), time.Now()
	go func() {
		code := awaitEnd(ended, &seconds)
		pprof.StopCPUProfile()
		os.Exit(code) // writes the coverage data
	}()
	synctest.Test(t, func(t *testing.T) {
		<-time.After(time.Until(today)) // a bubble begins in the year 2000, and real files have real dates
		go func() {
			for range time.Tick(time.Second) {
				seconds.Add(1)
			}
		}()
		// Without the ticker, a wait for a mutex that is held outside the bubble would count as a deadlock.
		synctest.Wait()
		letTimePassAtMutexes(t)
		ended <- f()
		<-time.After(time.Hour)
	})
}

// awaitEnd returns the exit code. If virtual time stands still, it prints all stacks.
func awaitEnd(ended <-chan int, seconds *atomic.Int64) int {
	last, since, used := seconds.Load(), time.Now(), cpuTime()
	for cpuTime()-used < stallAfter && time.Since(since) < 10*stallAfter {
		select {
		case code := <-ended:
			return code
		case <-time.After(time.Second):
		}
		if now := seconds.Load(); now != last {
			last, since, used = now, time.Now(), cpuTime()
		}
	}
	stacks := make([]byte, 64<<20)
	fmt.Printf("virtual time stands still after %d s: a loop does not wait\n%s", last, stacks[:runtime.Stack(stacks, true)])
	return 1
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		panic(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
