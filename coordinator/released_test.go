package coordinator

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/consensus"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/testkit/fixture"
)

// testdata/released.tar.gz contains the data directory of a coordinator of the first release after a kill -9, and a
// backup that it wrote. Before that, nodes had joined, drained, died and been removed. released.txt describes the state
// that this release computes from both. It was written at the commit of that release (cmd/e2e, firstRelease), with this
// file added, by
//
//	KRING_WRITE_RELEASED=1 go test ./coordinator -run TestReleasedLog
//
// Every later build must compute the same state, byte by byte, because coordinators of both decide together.
const (
	releasedArchive = "testdata/released.tar.gz"
	releasedText    = "testdata/released.txt"
)

func TestReleasedLog(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	fixture.Unpack(t, releasedArchive, dir)
	text := replay(t, filepath.Join(dir, "c1"))
	b, err := os.ReadFile(filepath.Join(dir, "backup.kring"))
	require.NoError(t, err)
	_, backup, err := decodeBackup(b)
	require.NoError(t, err)
	text += tell(t, "backup", backup)
	if os.Getenv("KRING_WRITE_RELEASED") != "" {
		require.NoError(t, os.WriteFile(releasedText, []byte(text), 0o600))
	}
	want, err := os.ReadFile(releasedText)
	require.NoError(t, err)
	require.Equal(t, string(want), text)
}

// replay applies every entry of the log.
func replay(t *testing.T, dir string) string {
	t.Helper()
	d, err := consensus.OpenDisk(dir, "c1", slog.New(slog.DiscardHandler), nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, d.Close()) }()
	m := newStateMachine(newMapFeed())
	last, commands := uint64(0), 0
	require.NoError(t, d.ReadLog(func(entry *raft.Log) {
		last = entry.Index
		m.Apply(entry)
		require.NoError(t, m.failure())
		if entry.Type == raft.LogCommand {
			commands++
		}
	}))
	return fmt.Sprintf("%d entries, %d commands\n", last, commands) + tell(t, "log", m.state)
}

func tell(t *testing.T, what string, s *state.State) string {
	t.Helper()
	b, err := state.Encode(s)
	require.NoError(t, err)
	text := fmt.Sprintf("%s: table %d, %d members, %d operations, %d events; snapshot of %d bytes, sha256 %x\n", what, s.Table.Version,
		len(s.Table.Members), len(s.Operations.List), len(s.Events), len(b), sha256.Sum256(b))
	for i := range s.Table.Partitions {
		p := &s.Table.Partitions[i]
		text += fmt.Sprintf("  %d: epoch %v, primary %v, in sync %v\n", p.ID, p.Epoch, p.Primary, p.InSync)
	}
	return text
}
