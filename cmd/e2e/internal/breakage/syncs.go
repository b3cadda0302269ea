package breakage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/internal/faultdir"
)

// Environment is the environment variable with the directory of a member's fault files. Only members that were built
// with the tag "faults" read it.
const Environment = faultdir.Environment

// Syncs breaks the disks and clocks of members that were built with the tag "faults". Each member has a directory of
// fault files below Dir. Package faultdir describes these files.
type Syncs struct{ Dir string }

var (
	_ faults.Syncs  = Syncs{}
	_ faults.Errors = Syncs{}
	_ faults.Clocks = Syncs{}
)

// Of returns a member's directory of fault files, the value of Environment.
func (s Syncs) Of(id string) string { return filepath.Join(s.Dir, id) }

// Make creates a member's directory of fault files.
func (s Syncs) Make(id string) error { return os.MkdirAll(s.Of(id), 0o750) }

// place creates a fault file atomically. Before that, it deletes the note of what an earlier fault of this name struck.
func (s Syncs) place(id, name, text string) error {
	path := filepath.Join(s.Of(id), name)
	if err := remove(strings.TrimSuffix(path, faultdir.Once) + faultdir.Struck); err != nil {
		return err
	}
	if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

func remove(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// FailSyncs implements faults.Syncs.
func (s Syncs) FailSyncs(id string) error { return s.place(id, "sync-error", "") }

// HangSyncs implements faults.Syncs.
func (s Syncs) HangSyncs(id string) error { return s.place(id, faultdir.SyncHang, "") }

// MendSyncs implements faults.Syncs.
func (s Syncs) MendSyncs(id string) error { return s.MendDisk(id) }

// FailDisk implements faults.Errors.
func (s Syncs) FailDisk(id, operation, errno string, once bool) error {
	name := operation + "-" + errno
	if once {
		name += faultdir.Once
	}
	return s.place(id, name, "")
}

// HangDisk implements faults.Errors.
func (s Syncs) HangDisk(id string) error { return s.HangSyncs(id) }

// MendDisk implements faults.Errors.
func (s Syncs) MendDisk(id string) error {
	entries, err := os.ReadDir(s.Of(id))
	if err != nil {
		return err
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), faultdir.Clock) {
			continue
		}
		if err := remove(filepath.Join(s.Of(id), e.Name())); err != nil {
			return err
		}
	}
	return nil
}

// Struck implements faults.Errors.
func (s Syncs) Struck(id string) (string, error) {
	entries, err := os.ReadDir(s.Of(id))
	if err != nil {
		return "", err
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), faultdir.Struck) && !strings.HasPrefix(e.Name(), faultdir.Clock) {
			what, err := os.ReadFile(filepath.Join(s.Of(id), e.Name()))
			return e.Name() + ": " + string(what), err
		}
	}
	return "", nil
}

// SetClock implements faults.Clocks.
func (s Syncs) SetClock(id string, ahead time.Duration) error {
	if ahead == 0 {
		return remove(filepath.Join(s.Of(id), faultdir.Clock))
	}
	return s.place(id, faultdir.Clock, ahead.String())
}

// ClockRead implements faults.Clocks.
func (s Syncs) ClockRead(id string) (bool, error) {
	_, err := os.Stat(filepath.Join(s.Of(id), faultdir.Clock+faultdir.Struck))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
