// Package freeport finds loopback ports for processes that run together on one machine.
package freeport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
)

// The ports lie below the ranges from which systems take ports for outgoing connections. Linux begins at 32768, and
// gVisor at 16000. So a member that restarts after a while finds its port still free.
const (
	firstPort = 10000
	lastPort  = 15999
)

var (
	lastMu sync.Mutex
	// lastAssigned is the last port returned. It is random at first, in case processes cannot share it.
	lastAssigned = firstPort + rand.IntN(lastPort-firstPort+1)
)

// Find returns n loopback ports that are currently free for TCP and UDP. All processes of one user share the search:
// each call continues after the last port that any of them got. So no other process gets a port of this call until the
// search has tried all 6,000 ports, even while the port is not in use.
func Find(n int) ([]int, error) {
	lastMu.Lock()
	defer lastMu.Unlock()
	shared, err := openShared(filepath.Join(os.TempDir(), fmt.Sprintf("kring-ports-%d", os.Getuid())))
	if err != nil {
		// Without the file, two processes can get the same port, which is unlikely.
		return search(n)
	}
	lastAssigned = shared.read(lastAssigned)
	ports, err := search(n)
	_ = shared.close(lastAssigned) // on a full disk the file stays empty, which is as good as no file
	return ports, err
}

// search returns the next n free ports after lastAssigned, and advances it.
func search(n int) ([]int, error) {
	ports := make([]int, 0, n)
	for tried := 0; len(ports) < n; tried++ {
		if tried > lastPort-firstPort {
			return nil, fmt.Errorf("only %d of the loopback ports %d to %d are free, not %d", len(ports), firstPort, lastPort, n)
		}
		lastAssigned++
		if lastAssigned > lastPort {
			lastAssigned = firstPort
		}
		if isFree(lastAssigned) {
			ports = append(ports, lastAssigned)
		}
	}
	return ports, nil
}

// sharedPort is a locked file that holds the last port returned by any process of this user.
type sharedPort struct {
	file *os.File
}

func openShared(path string) (sharedPort, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return sharedPort{}, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		return sharedPort{}, errors.Join(err, f.Close())
	}
	return sharedPort{file: f}, nil
}

// read returns the port in the file, or otherwise if the file holds none.
func (s sharedPort) read(otherwise int) int {
	var b [2]byte
	if _, err := s.file.ReadAt(b[:], 0); err != nil {
		return otherwise
	}
	port := int(binary.BigEndian.Uint16(b[:]))
	if port < firstPort || port > lastPort {
		return otherwise
	}
	return port
}

// close stores the port and releases the lock.
func (s sharedPort) close(port int) error {
	_, err := s.file.WriteAt(binary.BigEndian.AppendUint16(nil, uint16(port)), 0)
	return errors.Join(err, s.file.Close())
}

func isFree(port int) bool {
	address := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	l, err := net.Listen("tcp", address)
	if err != nil {
		return false
	}
	defer l.Close()
	u, err := net.ListenPacket("udp", address)
	if err != nil {
		return false
	}
	return u.Close() == nil
}
