package target

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/target/s3test"
)

func TestDirectory(t *testing.T) {
	ctx := t.Context()
	d, err := Open(filepath.Join(t.TempDir(), "a", "b"), Options{Timeout: time.Minute})
	require.NoError(t, err)
	require.NoError(t, d.Put(ctx, "f", []byte("old")))
	require.NoError(t, d.Put(ctx, "f", []byte("012345")))
	for offset, want := range map[int64]string{1: "123", 4: "45", 9: ""} {
		b, err := d.Get(ctx, "f", offset, 3)
		require.NoError(t, err)
		require.Equal(t, want, string(b))
	}
	sizes, err := d.List(ctx)
	require.NoError(t, err)
	require.Equal(t, map[string]int64{"f": 6}, sizes)
	require.NoError(t, d.Delete(ctx, "f"))
	require.NoError(t, d.Delete(ctx, "f"))
	_, err = d.Get(ctx, "f", 0, 1)
	require.ErrorIs(t, err, fs.ErrNotExist)
}

// denied is a directory in which another user has written a backup.
type denied struct{ directory }

func (denied) Get(context.Context, string, int64, int64) ([]byte, error) {
	return nil, fs.ErrPermission
}

func TestFileOfAnotherUser(t *testing.T) {
	_, err := retryingTarget{denied{"dir"}, time.Minute}.Get(t.Context(), "f", 0, 1)
	require.ErrorIs(t, err, fs.ErrPermission)
	require.ErrorContains(t, err, "chown")
}

// TestFileThatVanishes: the rename fails as it does after another backup has pruned the partial file.
func TestFileThatVanishes(t *testing.T) {
	require.ErrorContains(t, explainPut(directory(t.TempDir()).put("missing/f", nil)), "another kring backup")
}

// TestNoSegmentGoesUnderAMountPoint: the file would be hidden when the disk returns.
func TestNoSegmentGoesUnderAMountPoint(t *testing.T) {
	for _, dir := range []string{t.TempDir(), t.TempDir() + "/missing"} {
		require.ErrorIs(t, directory(dir).Put(t.Context(), "a/b/1", nil), ErrVanished)
		require.NoDirExists(t, dir+"/a")
	}
}

func TestFolders(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	for name, value := range s3test.Start(t).Environment(t) {
		t.Setenv(name, value)
	}
	for _, location := range []string{dir, "s3://" + s3test.Bucket + "/prefix"} {
		d, err := Open(location, Options{Timeout: time.Minute})
		require.NoError(t, err)
		for _, name := range []string{"f", "a/b/1", "a/b/2", "a/bc/3"} {
			require.NoError(t, d.Put(ctx, name, []byte(name)))
		}
		require.NoError(t, d.Delete(ctx, "a/b/1"))
		require.NoError(t, d.Delete(ctx, "a/bc/3"))
		sizes, err := d.List(ctx)
		require.NoError(t, err)
		require.Equal(t, map[string]int64{"f": 1}, sizes)
		for folder, want := range map[string]map[string]int64{"a/b": {"2": 5}, "a/bc": {}} {
			sizes, err = d.ListFolder(ctx, folder)
			require.NoError(t, err)
			require.Equal(t, want, sizes)
		}
	}
	require.NoDirExists(t, filepath.Join(dir, "a", "bc"))
}

func TestOneBrokenEntryHidesNoOther(t *testing.T) {
	d := directory(t.TempDir())
	require.NoError(t, d.Put(t.Context(), "good", nil))
	require.NoError(t, os.Symlink("loop", filepath.Join(string(d), "loop")))
	sizes, err := d.List(t.Context())
	require.NoError(t, err)
	require.Equal(t, map[string]int64{"good": 0, "loop": UnknownSize}, sizes)
}

func TestSpellingsOfADirectory(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Chdir(home)
	for _, location := range []string{"b", "./b/", "~/b", "~//b/.", home + "/a/../b", "/" + home + "/b", "file://" + home + "/b"} {
		d, err := Open(location, Options{})
		require.NoError(t, err, location)
		require.Equal(t, filepath.Join(home, "b"), d.String(), location)
	}
}

func TestLocationsThatCannotBeMeant(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, location := range []string{
		"", "-", "s3:bucket", "S3:/bucket", "s3//bucket", "s3://", "gs://bucket", "https://host/bucket", "arn:aws:s3:::bucket",
		"bucket.s3.amazonaws.com/kring", "backup@nas:/srv", "nas:backups", "10.0.0.1:/srv", "[::1]:/srv", "minio:9000/bucket", "b2:bucket:kring",
		"backup@nas.example/srv", `C:\backups`, `\\nas\share`, "//nas.example/share", "~root/b", "$HOME/b", "/srv/${NAME}", "/srv/$(date)", "%TEMP%",
		" /srv/b", "/srv/b\r", `"/srv/b"`, "file://host/b",
	} {
		_, err := Parse(location, false)
		require.Error(t, err, location)
	}
	for _, location := range []string{"./nas:backups", "./~", "kring-2026-03-01T04:00:00+01:00", "2026-03-01 04:00", "/srv/a:b", "a@b", "100%"} {
		_, err := Parse(location, false)
		require.NoError(t, err, location)
	}
	require.NoError(t, os.Mkdir("nas:backups", 0o700))
	_, err := Parse("nas:backups", false)
	require.Error(t, err, "no new backup goes where an earlier mistake has put one")
	_, err = Parse("nas:backups", true)
	require.NoError(t, err, "but that one can be restored")
}

func TestErrorsOfLocationsHaveNoSecret(t *testing.T) {
	for _, location := range []string{
		"s3://AKIA:hunter2@bucket/kring", "s3://AKIA:a/hunter2@bucket", "https://hunter2@host/bucket",
		"me:hunter2@nas/srv", "sftp://me:hunter2@nas", "https://host/bucket?sig=hunter2",
		"s3://bucket/kring?region=eu&secret_key=hunter2",
	} {
		_, err := Parse(location, false)
		require.Error(t, err, location)
		require.NotContains(t, err.Error(), "hunter2")
	}
	for _, location := range []string{"s3://bucket/me@example", "s3://bucket/a:b@c", "./a:b@c"} {
		_, err := Parse(location, false)
		require.NoError(t, err, location)
	}
}

func TestListAfterCostsOnlyItsNames(t *testing.T) {
	server := s3test.Start(t)
	for name, value := range server.Environment(t) {
		t.Setenv(name, value)
	}
	for i := range 2*s3test.PageSize + 1 {
		server.Store(fmt.Sprint("p/data-", i), nil)
	}
	for _, location := range []string{t.TempDir(), "s3://" + s3test.Bucket + "/p"} {
		d, err := Open(location, Options{Timeout: time.Minute})
		require.NoError(t, err)
		for _, name := range []string{"data-0", "s-1", "s-2", "t", "s/f/1", "s/f/2"} {
			require.NoError(t, d.Put(t.Context(), name, []byte("x")))
		}
		sizes, err := d.ListAfter(t.Context(), "", "s-", "s-1")
		require.NoError(t, err)
		require.Equal(t, map[string]int64{"s-2": 1}, sizes)
		sizes, err = d.ListAfter(t.Context(), "s/f", "", "1")
		require.NoError(t, err)
		require.Equal(t, map[string]int64{"2": 1}, sizes)
		if strings.HasPrefix(location, "s3:") {
			require.Equal(t, s3test.ListStats{Pages: 2, Names: 2}, server.ListStats())
			server.SetPageDelay(time.Millisecond)
			sizes, err = d.List(t.Context())
			require.NoError(t, err)
			require.Len(t, sizes, 2*s3test.PageSize+4)
			require.Equal(t, 2+3, server.ListStats().Pages)
		}
	}
}
