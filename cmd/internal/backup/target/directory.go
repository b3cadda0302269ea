package target

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/kringdb/kring/internal/durable"
)

// PartialPrefix begins the name of a file that is being written. A killed process leaves it behind.
const PartialPrefix = ".kring-partial-"

// directory is a Target in a file system. Only their owner may read the files.
type directory string

func (d directory) String() string { return string(d) }

func (d directory) folder(name string) directory { return directory(filepath.Join(string(d), name)) }

func (d directory) Put(_ context.Context, name string, data []byte) error {
	if path.Dir(name) != "." && d.isMissingOrEmpty() {
		return ErrVanished
	}
	return explainPut(d.folder(path.Dir(name)).put(path.Base(name), data))
}

// isMissingOrEmpty reports whether the directory is missing or empty. Files in folders are never the first of a target, so its disk is
// then probably not mounted. A file that is written there would be hidden when the disk returns.
func (d directory) isMissingOrEmpty() bool {
	f, err := os.Open(string(d))
	if err == nil {
		_, err = f.Readdirnames(1)
		err = errors.Join(err, f.Close())
	}
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF)
}

func explainPut(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return targetFullError(err)
	}
	if errors.Is(err, fs.ErrNotExist) { // --keep deletes partial files
		return fmt.Errorf("the file has vanished: check whether another kring backup uses this target (%w)", err)
	}
	return markIfRefused(err)
}

// markIfRefused marks the errors of a file system that forbids a change.
func markIfRefused(err error) error {
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrExist) || errors.Is(err, syscall.EROFS) {
		return kindError{err, ErrRefused}
	}
	return err
}

func (d directory) put(name string, data []byte) error {
	if err := durable.MkdirAll(string(d)); err != nil {
		return err
	}
	return durable.WriteFileWithTempPrefix(filepath.Join(string(d), name), PartialPrefix, data)
}

func (d directory) Get(_ context.Context, name string, offset, length int64) (_ []byte, err error) {
	f, err := os.Open(filepath.Join(string(d), name))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	b := make([]byte, max(min(length, info.Size()-offset), 0))
	_, err = f.ReadAt(b, offset)
	return b, err
}

func (d directory) List(ctx context.Context) (map[string]int64, error) {
	return d.ListAfter(ctx, "", "", "")
}

func (d directory) ListAfter(_ context.Context, folder, prefix, after string) (map[string]int64, error) {
	d = d.folder(folder)
	entries, err := os.ReadDir(string(d))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return !strings.HasPrefix(e.Name(), prefix) || e.Name() <= after })
	sizes := make(map[string]int64, len(entries))
	for _, e := range entries {
		switch info, err := os.Stat(filepath.Join(string(d), e.Name())); {
		case errors.Is(err, fs.ErrNotExist): // deleted meanwhile
		case errors.Is(err, fs.ErrPermission): // concerns the directory
			return nil, err
		case err != nil:
			sizes[e.Name()] = UnknownSize
		case !info.IsDir():
			sizes[e.Name()] = info.Size()
		}
	}
	return sizes, nil
}

func (d directory) ListFolder(ctx context.Context, folder string) (map[string]int64, error) {
	return d.folder(folder).List(ctx)
}

// Delete also removes the file's folder if that is empty then, as S3 does.
func (d directory) Delete(_ context.Context, name string) error {
	if err := os.Remove(filepath.Join(string(d), name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return markIfRefused(err)
	}
	if path.Dir(name) == "." {
		return nil
	}
	// "Not empty" is ErrExist.
	if err := os.Remove(string(d.folder(path.Dir(name)))); !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
		return markIfRefused(err)
	}
	return nil
}
