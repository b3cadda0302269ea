package datadir

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCheck(t *testing.T) {
	coordinator := []string{"LOCK", "coordinator.json", "gossip-addresses", "log", "snapshots"}
	node := []string{"IDENTITY", "LOCK", "RESERVE", "SETTINGS", "STARTS", "data", "log"}
	for name, test := range map[string]struct {
		role       Role
		names, log []string
		reason     string // empty: the directory is accepted
	}{
		"missing or empty":                {Node, nil, nil, ""},
		"root of a file system":           {Coordinator, []string{"lost+found"}, nil, ""},
		"interrupted first start":         {Node, []string{"LOCK", "IDENTITY.new", "RESERVE", "log"}, nil, ""},
		"its own":                         {Node, node, []string{"000000000001.log"}, ""},
		"its own, with more files":        {Coordinator, append([]string{"notes.txt"}, coordinator...), nil, ""},
		"its own, without identity":       {Node, []string{"data", "log"}, []string{"000000000001.log"}, ""},
		"a coordinator's":                 {Node, coordinator, []string{"wal-meta.db"}, "data directory of a coordinator"},
		"a coordinator's, only its log":   {Node, []string{"log"}, []string{"wal-meta.db"}, "data directory of a coordinator"},
		"a node's":                        {Coordinator, node, nil, "data directory of a node"},
		"a node's, only its log":          {Coordinator, []string{"log"}, []string{"000000000001.log"}, "data directory of a node"},
		"somebody's files":                {Node, []string{"photos", "taxes.pdf"}, nil, "photos, taxes.pdf in it"},
		"somebody's log":                  {Coordinator, []string{"log"}, []string{"access"}, filepath.Join("log", "access")},
		"the directory above the members": {Node, []string{"coordinator", "node"}, nil, "such as " + filepath.Join("dir", "node")},
	} {
		t.Run(name, func(t *testing.T) {
			err := Check(test.role, "dir", test.names, test.log)
			if test.reason == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorIs(t, err, ErrForeign)
			require.ErrorContains(t, err, test.reason)
			require.ErrorContains(t, err, "nothing was changed")
		})
	}
}

// TestAdviceStaysOutsideTheOtherRole: an operator who replaces the node's disk deletes everything in its directory.
func TestAdviceStaysOutsideTheOtherRole(t *testing.T) {
	err := Check(Coordinator, "/var/lib/kring/node/", []string{"IDENTITY"}, nil)
	require.ErrorContains(t, err, "such as /var/lib/kring/coordinator")
}

// TestLockExcludesEveryRelease: coordinators of older releases lock the file with flock, nodes with fcntl. A process
// does not conflict with its own fcntl locks, so another process tries both.
func TestLockExcludesEveryRelease(t *testing.T) {
	const child = "KRING_DATADIR_TEST"
	if dir := os.Getenv(child); dir != "" {
		f, err := os.OpenFile(filepath.Join(dir, LockName), os.O_RDWR, 0)
		require.NoError(t, err)
		require.ErrorIs(t, syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK, "a coordinator")
		err = syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK})
		require.ErrorIs(t, err, syscall.EAGAIN, "a node")
		require.NoError(t, f.Close())
		return
	}
	dir := t.TempDir()
	lock, err := Lock(dir, true)
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), child+"="+dir)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	_, err = tryLock(dir, false)
	require.ErrorIs(t, err, ErrInUse)
	require.NoError(t, lock.Close())
	lock, err = Lock(dir, false)
	require.NoError(t, err)
	require.NoError(t, lock.Close())
}

// TestLockWaits: a member may start before its predecessor has ended.
func TestLockWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		first, err := Lock(dir, false)
		require.NoError(t, err)
		time.AfterFunc(lockTimeout/2, func() { require.NoError(t, first.Close()) })
		began := time.Now()
		second, err := Lock(dir, false)
		require.NoError(t, err)
		require.GreaterOrEqual(t, time.Since(began), lockTimeout/2)

		_, err = Lock(dir, false)
		require.ErrorIs(t, err, ErrInUse, "not forever")
		require.NoError(t, second.Close())
	})
}
