package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// TestEveryFormatRestores reads a full backup and an increment of each format. Never change these files: users have such
// backups. Commit 61aefd2 wrote format 1.
func TestEveryFormatRestores(t *testing.T) {
	common := quiet
	_, common.SecretKeys = testKeys(t)
	for format := 1; format <= archive.NewestFormat; format++ {
		dir := t.TempDir() // a restore writes markers
		require.NoError(t, os.CopyFS(dir, os.DirFS(filepath.Join("testdata", fmt.Sprint("format", format)))))
		from, err := target.Open(dir, target.Options{Timeout: time.Minute})
		require.NoError(t, err)
		infos, err := readback.Verify(t.Context(), from, common)
		require.NoError(t, err)
		require.Len(t, infos, 2)
		for i, want := range []map[string]string{
			{"changed": "old", "deleted": "gone", "typed": "\xfe"},
			{"changed": "new", "added": "later", "typed": "\xfe"},
		} {
			require.Equal(t, []string{"full", "incremental"}[i]+" complete", infos[i].Kind+" "+infos[i].State)
			into, o := newModel("new", 1, 1), restoringAll()
			o.RunOptions, o.At, o.Tokens, o.Control = common, infos[i].Moment, format > 1, newControl()
			result, err := readback.Restore(t.Context(), into, from, o)
			require.NoError(t, err)
			require.Equal(t, want, into.values())
			require.Equal(t, "a/b", into.logs[0].state(into.logs[0].last())["typed"].Attributes.ContentType)
			if o.Tokens {
				require.Equal(t, []string{"shop"}, result.Tokens)
			}
		}
	}
}

// TestStreamContinuesEveryFormat begins a stream in a directory with older backups. Those must still restore.
func TestStreamContinuesEveryFormat(t *testing.T) {
	ctx, o := t.Context(), streaming()
	o.PublicKeys, o.SecretKeys = testKeys(t)
	for format := 1; format <= archive.NewestFormat; format++ {
		dir := t.TempDir()
		require.NoError(t, os.CopyFS(dir, os.DirFS(filepath.Join("testdata", fmt.Sprint("format", format)))))
		to, err := target.Open(dir, target.Options{Timeout: time.Minute})
		require.NoError(t, err)
		infos, err := readback.List(ctx, to, quiet)
		require.NoError(t, err)
		c := newModel(infos[1].Cluster, 2, 1)
		c.millis = infos[1].Moment.UnixMilli()
		s, err := openContinuous(ctx, c, to, o)
		require.NoError(t, err)
		require.NoError(t, s.takeBackup(ctx))
		c.churn(20)
		_, err = s.saveCut(ctx, false)
		require.NoError(t, err)
		for at, want := range map[time.Time]map[string]string{{}: c.values(), infos[1].Moment: {"changed": "new", "added": "later", "typed": "\xfe"}} {
			into, r := newModel(c.id, 1, 1), restoringAll()
			r.RunOptions, r.At = o.RunOptions, at
			_, err = readback.Restore(ctx, into, to, r)
			require.NoError(t, err)
			require.Equal(t, want, into.values())
		}
	}
}

func TestNewerFormatIsRefused(t *testing.T) {
	c, to := backedUp(t)
	to.files[archive.ManifestName(time.UnixMilli(c.millis+1))] = fmt.Appendf(nil, `{"format":%d}`, archive.NewestFormat+1)
	_, err := Take(t.Context(), c, to, taking())
	require.ErrorContains(t, err, "use the release that wrote it")
	_, err = readback.Restore(t.Context(), newModel("source", 1, 1), to, restoringAll())
	require.ErrorContains(t, err, "use the release that wrote it")
	infos, err := readback.List(t.Context(), to, quiet)
	require.NoError(t, err)
	require.Equal(t, archive.Unreadable, infos[1].State)
}
