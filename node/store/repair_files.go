package store

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/store/internal/diskio"
)

func (r *repairer) CheckFiles(pace func(bytes int) error) error {
	if err := r.checkSmallFiles(); err != nil {
		return err
	}
	// An open file stays readable without its name, but only until the next start.
	for _, file := range r.disk.files.inState(fileSealed) {
		if r.disk.files.isMissing(file.number) && r.disk.files.has(file.number) {
			r.disk.damage.noteFile(file.number)
		}
	}
	return r.disk.log.Check(pace)
}

// checkSmallFiles compares the files that only a start reads with their content in memory, and writes wrong ones again.
func (r *repairer) checkSmallFiles() error {
	d := r.disk
	if err := d.enter(); err != nil {
		return err
	}
	defer d.open.RUnlock()
	if err := r.noteRewritten(d.manifest.mend()); err != nil {
		return err
	}
	return d.membership.mend(r.noteRewritten)
}

// noteRewritten counts the repair of a file, unless name is empty. It returns err.
func (r *repairer) noteRewritten(name string, err error) error {
	if name != "" && err == nil {
		r.disk.damage.repaired.Add(1)
		r.disk.options.Logger.Warn("a file was damaged, and was written again from memory: check the disk", "file", name)
	}
	return err
}

// mendText writes a file again unless it has the content. In that case, it returns the file's path.
func mendText(fs vfs.FS, dir, name string, content []byte) (rewritten string, err error) {
	found, _, err := readText(fs, dir, name)
	if err != nil && !diskio.Unreadable(err) {
		return "", err
	}
	if bytes.Equal(found, content) {
		return "", nil
	}
	return fs.PathJoin(dir, name), writeText(fs, dir, name, content)
}
