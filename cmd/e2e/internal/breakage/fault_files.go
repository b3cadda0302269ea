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

// FaultDirEnvVar is the environment variable with the directory of a member's fault files. Only members that were built
// with the tag "faults" read it.
const FaultDirEnvVar = faultdir.EnvVar

// FaultFiles breaks the disks and clocks of members that were built with the tag "faults". Each member has a directory
// of fault files below Dir. Package faultdir describes these files.
type FaultFiles struct{ Dir string }

var (
	_ faults.Syncs  = FaultFiles{}
	_ faults.Errors = FaultFiles{}
	_ faults.Clocks = FaultFiles{}
)

// MemberDir returns a member's directory of fault files, the value of FaultDirEnvVar.
func (f FaultFiles) MemberDir(id string) string { return filepath.Join(f.Dir, id) }

func (f FaultFiles) MakeMemberDir(id string) error { return os.MkdirAll(f.MemberDir(id), 0o750) }

// writeFaultFile creates a fault file atomically. Before that, it deletes the marker that an earlier fault of this
// name was triggered.
func (f FaultFiles) writeFaultFile(id, name, text string) error {
	path := filepath.Join(f.MemberDir(id), name)
	if err := removeIfExists(strings.TrimSuffix(path, faultdir.OnceSuffix) + faultdir.TriggeredSuffix); err != nil {
		return err
	}
	if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

func removeIfExists(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// FailSyncs implements faults.Syncs.
func (f FaultFiles) FailSyncs(id string) error { return f.writeFaultFile(id, "sync-error", "") }

// HangSyncs implements faults.Syncs.
func (f FaultFiles) HangSyncs(id string) error { return f.writeFaultFile(id, faultdir.SyncHang, "") }

// MendSyncs implements faults.Syncs.
func (f FaultFiles) MendSyncs(id string) error { return f.MendDisk(id) }

// FailDisk implements faults.Errors.
func (f FaultFiles) FailDisk(id, operation, errno string, once bool) error {
	name := operation + "-" + errno
	if once {
		name += faultdir.OnceSuffix
	}
	return f.writeFaultFile(id, name, "")
}

// HangDisk implements faults.Errors.
func (f FaultFiles) HangDisk(id string) error { return f.HangSyncs(id) }

// MendDisk implements faults.Errors.
func (f FaultFiles) MendDisk(id string) error {
	entries, err := os.ReadDir(f.MemberDir(id))
	if err != nil {
		return err
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), faultdir.Clock) {
			continue
		}
		if err := removeIfExists(filepath.Join(f.MemberDir(id), e.Name())); err != nil {
			return err
		}
	}
	return nil
}

// Struck implements faults.Errors.
func (f FaultFiles) Struck(id string) (string, error) {
	entries, err := os.ReadDir(f.MemberDir(id))
	if err != nil {
		return "", err
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), faultdir.TriggeredSuffix) && !strings.HasPrefix(e.Name(), faultdir.Clock) {
			what, err := os.ReadFile(filepath.Join(f.MemberDir(id), e.Name()))
			return e.Name() + ": " + string(what), err
		}
	}
	return "", nil
}

// SetClock implements faults.Clocks.
func (f FaultFiles) SetClock(id string, ahead time.Duration) error {
	if ahead == 0 {
		return removeIfExists(filepath.Join(f.MemberDir(id), faultdir.Clock))
	}
	return f.writeFaultFile(id, faultdir.Clock, ahead.String())
}

// ClockRead implements faults.Clocks.
func (f FaultFiles) ClockRead(id string) (bool, error) {
	_, err := os.Stat(filepath.Join(f.MemberDir(id), faultdir.Clock+faultdir.TriggeredSuffix))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
