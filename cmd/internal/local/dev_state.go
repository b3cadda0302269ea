package local

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/kringdb/kring/internal/durable"
)

// DevState describes a running `kring dev`.
type DevState struct {
	Pid       int            `json:"pid"`
	Data      string         `json:"data"`      // directory of the cluster
	Address   string         `json:"address"`   // URL of the first gateway: http://IP:PORT
	Processes bool           `json:"processes"` // each member runs as a process of its own
	Members   map[string]int `json:"members"`   // pid by member id; 0: not running, or in the process Pid
	Socket    string         `json:"socket"`
	Folder    string         `json:"folder,omitempty"` // working directory at its start; empty for older releases
}

const (
	stateFilePrefix = "dev-"
	stateFileSuffix = ".json"
	ownerOnlyMode   = 0o700
)

// stateDir returns the directory with the state files of this user's clusters, and creates it if it is missing. It refuses a
// directory that belongs to another user, or that another user can access.
func stateDir() (string, error) {
	base := os.Getenv("XDG_RUNTIME_DIR")
	name := "kring"
	if base == "" {
		base, name = os.TempDir(), "kring-"+strconv.Itoa(os.Getuid())
	}
	dir := filepath.Join(base, name)
	if err := os.Mkdir(dir, ownerOnlyMode); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", fmt.Errorf("directory for the state of kring dev: %w", err)
	}
	info, err := os.Lstat(dir)
	if err != nil {
		return "", err
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	if !info.IsDir() || info.Mode().Perm() != ownerOnlyMode || !ok || int(owner.Uid) != os.Getuid() {
		return "", fmt.Errorf("%s is not a directory of this user alone: remove it", dir)
	}
	return dir, nil
}

func stateFile(dir string, pid int) string {
	return filepath.Join(dir, stateFilePrefix+strconv.Itoa(pid)+stateFileSuffix)
}

// save writes the state file atomically.
func (s *DevState) save(dir string) error {
	text, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(stateFile(dir, s.Pid), append(text, '\n'), 0o600)
}

// RunningDevs returns this user's clusters whose process is alive. It removes the files of dead ones.
func RunningDevs() ([]DevState, error) {
	dir, err := stateDir()
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var states []DevState
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), stateFilePrefix) || !strings.HasSuffix(e.Name(), stateFileSuffix) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			continue // the cluster ended after ReadDir
		}
		var s DevState
		if err := json.Unmarshal(text, &s); err != nil {
			return nil, fmt.Errorf("%s: %w", filepath.Join(dir, e.Name()), err)
		}
		if s.Pid <= 0 || errors.Is(syscall.Kill(s.Pid, 0), syscall.ESRCH) {
			if err := errors.Join(removeIfExists(filepath.Join(dir, e.Name())), removeIfExists(s.Socket)); err != nil {
				return nil, err
			}
			continue
		}
		states = append(states, s)
	}
	return states, nil
}

// FindDev returns the running cluster in the directory data. If data is empty, it returns the cluster that was started in
// the current directory or has its data there. It never returns an unrelated cluster.
func FindDev(data string) (DevState, error) {
	states, err := RunningDevs()
	if err != nil {
		return DevState{}, err
	}
	here, err := filepath.Abs(data)
	if err != nil {
		return DevState{}, err
	}
	var found []DevState
	var all []string
	for _, s := range states {
		if isSameDir(s.Data, here) || data == "" && s.Folder != "" && isSameDir(s.Folder, here) {
			found = append(found, s)
		}
		all = append(all, s.Data)
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return DevState{}, fmt.Errorf("several clusters run: name one by --data, one of %s", strings.Join(all, ", "))
	case len(all) == 0:
		return DevState{}, errors.New("no cluster runs: start one with kring dev")
	case data == "":
		return DevState{}, fmt.Errorf("no cluster was started in %s: name one by --data; running: %s", here, strings.Join(all, ", "))
	}
	return DevState{}, fmt.Errorf("no cluster runs in %s; running: %s", here, strings.Join(all, ", "))
}

// isSameDir reports whether two paths lead to the same directory.
func isSameDir(a, b string) bool {
	if a == b {
		return true
	}
	one, err := os.Stat(a)
	if err != nil {
		return false
	}
	other, err := os.Stat(b)
	return err == nil && os.SameFile(one, other)
}

func removeIfExists(path string) error {
	if path == "" {
		return nil
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
