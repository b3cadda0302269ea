package wal

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/pacer"
)

// TestFilesAreMadeWithPauses checks that the store pauses half of the time while it creates a segment file, which
// leaves the disk to other writers. If the log waits for the file, the store creates it without pauses.
func TestFilesAreMadeWithPauses(t *testing.T) {
	const size, takes = 16 * zeroFillChunkBytes, 10 * time.Microsecond
	slow := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWrite {
			<-time.After(takes)
		}
		return nil
	})
	for _, calm := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			files := segmentFiles{fs: errorfs.Wrap(vfs.NewMem(), slow), segmentBytes: size, pacer: pacer.New()}
			if !calm {
				files.waiters.Add(1)
			}
			begun := time.Now()
			seg, err := files.create(1, size)
			require.NoError(t, err)
			took := time.Since(begun)
			info, err := seg.file.Stat()
			require.NoError(t, err)
			require.EqualValues(t, size, info.Size())
			require.NoError(t, seg.file.Close())
			work := size / pageBytes * takes
			if calm {
				require.Equal(t, 2*work-work/16, took, "no pause after the last part")
			} else {
				require.Equal(t, work, took)
			}
		})
	}
}

const segmentBytes = 16 << 20 // the store's default

// BenchmarkSyncWhileFileIsMade measures the longest sync of a page while three segment files are created on the same
// disk, as by three nodes.
func BenchmarkSyncWhileFileIsMade(b *testing.B) {
	for _, calm := range []bool{false, true} {
		b.Run(fmt.Sprintf("calm=%t", calm), func(b *testing.B) {
			files := segmentFiles{fs: vfs.Default, dir: b.TempDir(), segmentBytes: segmentBytes, pacer: pacer.New()}
			synced, err := files.create(1, segmentBytes)
			require.NoError(b, err)
			if !calm {
				files.waiters.Add(1)
			}
			var longest []time.Duration
			for b.Loop() {
				longest = append(longest, longestSync(b, &files, synced))
			}
			require.NoError(b, synced.file.Close())
			slices.Sort(longest)
			b.ReportMetric(float64(longest[len(longest)/2].Microseconds())/1000, "longest-sync-ms")
		})
	}
}

func longestSync(b *testing.B, files *segmentFiles, synced *segment) time.Duration {
	const made = 3
	done := make(chan error, made)
	for i := range uint64(made) {
		go func() {
			seg, err := files.create(2+i, segmentBytes)
			if err == nil {
				err = files.remove(seg)
			}
			done <- err
		}()
	}
	longest, page := time.Duration(0), make([]byte, pageBytes)
	for ended := 0; ended < made; {
		begun := time.Now()
		_, err := synced.file.WriteAt(page, 0)
		require.NoError(b, err)
		require.NoError(b, synced.file.SyncData())
		longest = max(longest, time.Since(begun))
		select {
		case err := <-done:
			require.NoError(b, err)
			ended++
		default:
		}
	}
	return longest
}
