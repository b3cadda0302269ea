package backup

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// targetHistory knows which targets this user has backed a cluster up to. An unmounted disk looks like a new directory, so
// the target itself cannot say that. Each pair of cluster and target has a small file in the user's state directory.
type targetHistory struct {
	endpoint string          // buckets of different servers may have one name
	used     map[string]bool // the targets that this process has used, even if the state directory is not writable
}

func newTargetHistory(endpoint string) *targetHistory {
	endpoint = cmp.Or(endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), os.Getenv("AWS_PROFILE"))
	return &targetHistory{endpoint: endpoint, used: make(map[string]bool)}
}

// stateDirectory returns where this user's state is kept. systemd sets STATE_DIRECTORY, and one of those may be the target.
func stateDirectory(t target.Target) (string, error) {
	for _, dir := range filepath.SplitList(os.Getenv("STATE_DIRECTORY")) {
		if !strings.HasPrefix(t.String()+"/", filepath.Clean(dir)+"/") {
			return dir, nil
		}
	}
	if dir := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "kring"), nil
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".local", "state", "kring"), err
}

// entry returns the text and the path of the file for a target.
func (h *targetHistory) entry(cluster string, t target.Target) (text, path string, err error) {
	text = fmt.Sprintln(cluster, t)
	if isBucket(t) {
		text = fmt.Sprintln(cluster, t, h.endpoint)
	}
	dir, err := stateDirectory(t)
	return text, filepath.Join(dir, "used-targets", fmt.Sprintf("%.16x", sha256.Sum256([]byte(text)))), err
}

// hash identifies a target to the coordinators.
func (h *targetHistory) hash(t target.Target) uint64 {
	name := t.String()
	if isBucket(t) {
		name += " " + h.endpoint
	}
	sum := sha256.Sum256([]byte(name))
	return binary.BigEndian.Uint64(sum[:])
}

func isBucket(t target.Target) bool { return strings.HasPrefix(t.String(), "s3://") }

func (h *targetHistory) has(cluster string, t target.Target) bool {
	text, path, err := h.entry(cluster, t)
	if err == nil {
		_, err = os.Stat(path)
	}
	return err == nil || h.used[text]
}

func (h *targetHistory) add(cluster string, t target.Target) error {
	text, path, err := h.entry(cluster, t)
	h.used[text] = true
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(text), 0o600)
}

// record is add after a complete backup, which its failure does not undo.
func (h *targetHistory) record(messages io.Writer, cluster string, t target.Target) {
	if err := h.add(cluster, t); err != nil && !isBucket(t) {
		fmt.Fprintf(messages, "the next start may not notice an unmounted disk (set XDG_STATE_HOME to a writable "+
			"directory): %v\n", err)
	}
}

func vanishedError(t target.Target) error {
	return fmt.Errorf("the earlier backups in %s have disappeared: check that its disk is mounted. "+
		"If you have removed them, give --new-target once", t)
}
