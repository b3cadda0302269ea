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
	for _, file := range r.store.valueFiles.inState(fileSealed) {
		if r.store.valueFiles.isMissing(file.number) && r.store.valueFiles.has(file.number) {
			r.store.damage.recordFile(file.number)
		}
	}
	return r.store.log.Check(pace)
}

// checkSmallFiles compares the files that only a start reads with their content in memory, and writes wrong ones again.
func (r *repairer) checkSmallFiles() error {
	d := r.store
	if err := d.rlockIfOpen(); err != nil {
		return err
	}
	defer d.closeMu.RUnlock()
	if err := r.recordRewrittenFile(d.manifest.repairIfDamaged()); err != nil {
		return err
	}
	return d.membership.repairFiles(r.recordRewrittenFile)
}

// recordRewrittenFile counts the repair of a file, unless name is empty. It returns err.
func (r *repairer) recordRewrittenFile(name string, err error) error {
	if name != "" && err == nil {
		r.store.damage.repairedCount.Add(1)
		r.store.options.Logger.Warn("a file was damaged, and was written again from memory: check the disk", "file", name)
	}
	return err
}

// repairTextFile writes a file again unless it has the content. In that case, it returns the file's path.
func repairTextFile(fs vfs.FS, dir, name string, content []byte) (rewritten string, err error) {
	found, _, err := readText(fs, dir, name)
	if err != nil && !diskio.IsUnreadable(err) {
		return "", err
	}
	if bytes.Equal(found, content) {
		return "", nil
	}
	return fs.PathJoin(dir, name), writeText(fs, dir, name, content)
}
