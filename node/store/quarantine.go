package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// If a disk has lost or changed data, its directory must not be opened again as the same store. That store would count
// as a copy of data that it no longer has. Quarantine marks the directory, and Replace replaces its store:
//
//  1. The marker file, QUARANTINED, is written. It contains the reason, the identity of the store, and the name of the
//     directory to move its files into. From now on, New refuses the data directory.
//  2. The cluster accepts another store in its place. It refuses if a partition would be left without a complete copy.
//  3. The store's files are moved into that directory, quarantine-N, which is inside the data directory.
//  4. A new IDENTITY is written, with the same node and cluster, and with the id of the other store.
//  5. The marker is removed.
//
// Each step is durable before the next. An interrupted attempt is repeated from step 2. For the cluster, the node then
// has a new, empty disk, which is filled from the other copies.
//
// Two quarantine directories are kept: the oldest, with the data that the node had when trouble began, and the newest.
// Replace deletes those between. An operator deletes the other two.
const (
	quarantineFile   = "QUARANTINED"
	quarantineFormat = "kring-quarantine 1"
	quarantinePrefix = "quarantine-"
	maxReasonBytes   = 4 << 10
)

// ErrQuarantined means that Quarantine has marked the directory. Replace opens another store in its place.
var ErrQuarantined = errors.New("store: data directory is quarantined")

// quarantineMarker is the content of the marker.
type quarantineMarker struct {
	reason      string
	markedAt    string
	oldIdentity Identity // zero if it could not be read
	targetDir   string
}

// Quarantine marks dir as damaged, so that it is never opened again as the same store. The store may still be open if
// it has stopped. A second mark changes nothing. fs is nil for the operating system's.
//
// The mark is durable, unless the disk no longer syncs anything. In that case, the mark is lost when the machine
// restarts, but so is the unsynced data that it warns of.
func Quarantine(fs vfs.FS, dir string, cause error) error {
	if fs == nil {
		fs = defaultFS
	}
	if _, found, err := readText(fs, dir, quarantineFile); found || err != nil {
		return err
	}
	reason := cause.Error()
	if !provesDamage(reason[:min(len(reason), maxReasonBytes)]) {
		reason = ErrCorrupt.Error() + ": " + reason
	}
	old, _, err := readIdentity(fs, dir)
	if err != nil {
		reason += "; " + err.Error()
	}
	kept, err := listQuarantined(fs, dir)
	if err != nil {
		return err
	}
	number := 1
	if n := len(kept); n > 0 {
		number = kept[n-1] + 1
	}
	mark := encodeQuarantine(quarantineMarker{
		reason:   strings.ToValidUTF8(reason[:min(len(reason), maxReasonBytes)], ""),
		markedAt: time.Now().UTC().Format(time.RFC3339), oldIdentity: old, targetDir: quarantinePrefix + strconv.Itoa(number),
	})
	durable := writeText(fs, dir, quarantineFile, mark)
	if durable == nil {
		return nil
	}
	if err := putText(fs, dir, quarantineFile, mark, false); err != nil {
		return errors.Join(durable, err)
	}
	return nil
}

func encodeQuarantine(q quarantineMarker) []byte {
	return encodeText(quarantineFormat,
		textField{"reason", strconv.Quote(q.reason)},
		textField{"at", strconv.Quote(q.markedAt)},
		textField{"cluster", strconv.Quote(q.oldIdentity.ClusterID)},
		textField{"node", strconv.Quote(string(q.oldIdentity.Node))},
		textField{"store", fmt.Sprintf("%016x", uint64(q.oldIdentity.Store))},
		textField{"boot", strconv.FormatUint(q.oldIdentity.Boot, 10)},
		textField{"into", strconv.Quote(q.targetDir)})
}

func decodeQuarantine(b []byte) (q quarantineMarker, err error) {
	values, err := decodeText(b, quarantineFormat, "reason", "at", "cluster", "node", "store", "boot", "into")
	if err != nil {
		return quarantineMarker{}, err
	}
	var errs [7]error
	var node string
	var store uint64
	q.reason, errs[0] = strconv.Unquote(values[0])
	q.markedAt, errs[1] = strconv.Unquote(values[1])
	q.oldIdentity.ClusterID, errs[2] = strconv.Unquote(values[2])
	node, errs[3] = strconv.Unquote(values[3])
	store, errs[4] = strconv.ParseUint(values[4], 16, 64)
	q.oldIdentity.Boot, errs[5] = strconv.ParseUint(values[5], 10, 64)
	q.targetDir, errs[6] = strconv.Unquote(values[6])
	q.oldIdentity.Node, q.oldIdentity.Store = ring.NodeID(node), ring.StoreID(store)
	if _, ok := quarantineNumber(q.targetDir); !ok {
		errs[6] = errors.Join(errs[6], fmt.Errorf("its files cannot be moved into %q", q.targetDir))
	}
	return q, errors.Join(errs[:]...)
}

// readQuarantine reads the marker of dir; found is false if there is none. If the marker is unreadable, an operator
// must decide what to do.
func readQuarantine(fs vfs.FS, dir string) (q quarantineMarker, found bool, err error) {
	b, found, err := readText(fs, dir, quarantineFile)
	if err != nil || !found {
		return quarantineMarker{}, false, err
	}
	if q, err = decodeQuarantine(b); err != nil {
		return quarantineMarker{}, true, fmt.Errorf("store: %s: %w; move the directory aside and start the node with an empty one",
			fs.PathJoin(dir, quarantineFile), err)
	}
	return q, true, nil
}

// provesDamage reports whether the reason in a marker proves wrong data. Markers of older releases may name an error of
// the operating system instead, which proves nothing.
func provesDamage(reason string) bool { return strings.Contains(reason, ErrCorrupt.Error()) }

// refuseQuarantined returns ErrQuarantined if dir is marked. If the marker proves no damage, it removes the marker
// instead, unless the store was replaced since.
func refuseQuarantined(o Options, dir string) error {
	q, found, err := readQuarantine(o.FS, dir)
	if err != nil || !found {
		return err
	}
	if !provesDamage(q.reason) {
		id, found, err := readIdentity(o.FS, dir)
		if err != nil {
			return err
		}
		if found && id.Store == q.oldIdentity.Store {
			o.Logger.Warn("the data directory was marked as damaged for an error that proves no damage: the mark is removed",
				"directory", dir, "since", q.markedAt, "reason", q.reason)
			return errors.Join(o.FS.Remove(o.FS.PathJoin(dir, quarantineFile)), diskio.SyncDir(o.FS, dir))
		}
	}
	return fmt.Errorf("%w: %s, since %s: %s", ErrQuarantined, dir, q.markedAt, q.reason)
}

// listQuarantined returns the numbers of the quarantine directories, ascending.
func listQuarantined(fs vfs.FS, dir string) ([]int, error) {
	names, err := fs.List(dir)
	if err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	var numbers []int
	for _, name := range names {
		if n, ok := quarantineNumber(name); ok {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers, nil
}

func quarantineNumber(name string) (int, bool) {
	digits, ok := strings.CutPrefix(name, quarantinePrefix)
	n, err := strconv.Atoi(digits)
	return n, ok && err == nil && n > 0 && strconv.Itoa(n) == digits
}

func newStoreID() ring.StoreID { return ring.StoreID(rand.Uint64() | 1) }
