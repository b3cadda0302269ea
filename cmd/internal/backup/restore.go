package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/target"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// RestoreOptions are the options of Restore.
type RestoreOptions struct {
	Common
	At        time.Time // use the newest backup up to this time; zero: that of an unfinished restore, or the newest
	Prefix    []byte    // of the keys in the backup
	ToPrefix  []byte    // replaces Prefix
	Merge     bool      // the cluster may have keys with ToPrefix
	Overwrite bool      // replace keys that exist
	ExtendTTL bool      // add the age of the backup to every expiry
	DryRun    bool
	Versions  string        // VersionsAuto, VersionsRaise or VersionsKeep
	Timeout   time.Duration // for copies to catch up after versions were raised

	batchKeys int // 0: the constant
}

// Restored says what one run has done, or would do.
type Restored struct {
	Moment   time.Time `json:"moment"`
	DryRun   bool      `json:"dry_run"`
	Written  int64     `json:"written"`
	Kept     int64     `json:"kept"`               // keys that exist, and keep their present value
	Replaced int64     `json:"replaced,omitempty"` // of Written; only a dry run counts them
	Expired  int64     `json:"expired"`
}

// restoring is one run of Restore.
type restoring struct {
	RestoreOptions
	cluster Cluster
	id      string // of the cluster
	reader  *reader
	resumes bool
	first   int // partitions of the backup that earlier runs have restored
}

// Restore writes the keys of a backup to a cluster. It reads all of them once before it changes anything. From then on,
// the coordinators have a note of its progress, until it is complete.
func Restore(ctx context.Context, c Cluster, t target.Target, o RestoreOptions) (*Restored, error) {
	r := &restoring{RestoreOptions: o, cluster: c}
	counts, err := r.prepare(ctx, t)
	if errors.Is(err, ErrDamaged) {
		err = fmt.Errorf("%w\n'kring backup verify' shows which backups are intact; --at selects one", err)
	}
	if err != nil {
		return nil, fmt.Errorf("%w\nThis run has written no keys", err)
	}
	return r.load(ctx, counts)
}

// prepare does everything before the first write. It returns the number of keys to restore from each partition.
func (r *restoring) prepare(ctx context.Context, t target.Target) ([]int64, error) {
	sizes, err := t.List(ctx)
	if err != nil {
		return nil, err
	}
	moment, err := choose(t, sizes, r.At)
	if err != nil {
		return nil, err
	}
	if moment, err = r.resume(ctx, t, sizes, moment); err != nil {
		return nil, err
	}
	m, err := readManifest(ctx, t, manifestName(moment))
	if err != nil {
		return nil, err
	}
	if err := m.checkSizes(sizes); err != nil {
		return nil, err
	}
	raise, err := r.mustRaise(ctx, m)
	if err != nil {
		return nil, err
	}
	if r.reader, err = newReader(ctx, t, m, r.Prefix, r.Parallel); err != nil {
		return nil, err
	}
	r.first = min(r.first, len(m.Partitions))
	counts, err := r.reader.count(ctx, r.Common, r.first, r.checkKey)
	switch {
	case err != nil:
		return nil, err
	case sum(counts) == 0 && !r.resumes:
		return nil, fmt.Errorf("the backup of %s has no keys%s: --at selects an earlier one", Stamp(moment), withPrefix(r.Prefix))
	case r.DryRun:
		if raise {
			r.Say("the restore would first raise the versions of this cluster")
		}
		return counts, nil
	case raise:
		if err := r.raise(ctx, m.highestVersion()); err != nil {
			return nil, fmt.Errorf("%w\nThe versions are not raised yet. Raising needs an administrator and all nodes: run the command "+
				"again with those, or give --versions keep (old ETags may match)", err)
		}
	}
	return counts, r.note(ctx, r.first, false)
}

// resume continues an unfinished restore with the same options, and returns its moment. Otherwise it checks that the
// range may be written, and returns chosen.
func (r *restoring) resume(ctx context.Context, t target.Target, sizes map[string]int64, chosen time.Time) (time.Time, error) {
	notes, err := r.cluster.Note(ctx, &kringv1.NoteBackupRequest{})
	if err != nil {
		return chosen, err
	}
	r.id = notes.GetClusterId()
	occupied, err := r.cluster.HasKeys(ctx, r.ToPrefix)
	if err != nil || !occupied { // whatever an earlier run has written is gone
		return chosen, err
	}
	for _, n := range notes.GetRestores() {
		if !bytes.Equal(n.GetToPrefix(), r.ToPrefix) {
			continue
		}
		moment := time.UnixMilli(n.GetMomentUnixMillis())
		var advice string
		switch _, there := sizes[manifestName(moment)]; {
		case !there:
			advice = fmt.Sprintf("%s does not have that backup. Give the target that has it", t)
		case !bytes.Equal(n.GetOptions(), r.hash()):
			advice = "resume it with its --prefix, --overwrite and --extend-ttl"
		case !r.At.IsZero() && !moment.Equal(chosen):
			advice = "resume it with --at " + Stamp(moment)
		}
		if advice != "" {
			return chosen, fmt.Errorf("a restore of these keys from the backup of %s is not finished: %s, or run "+
				"'kring restore --abandon --to-prefix %q'", Stamp(moment), advice, r.ToPrefix)
		}
		r.resumes, r.first = true, int(n.GetDone())
		r.Say(fmt.Sprintf("resuming the restore of %s after %d of %d partitions", Stamp(moment), n.GetDone(), n.GetPartitions()))
		return moment, nil
	}
	if r.Merge {
		return chosen, nil
	}
	return chosen, fmt.Errorf("the cluster has keys%s: --merge adds the missing ones, --overwrite also replaces the others, and "+
		"--to-prefix restores beside them", withPrefix(r.ToPrefix))
}

func withPrefix(prefix []byte) string {
	if len(prefix) == 0 {
		return ""
	}
	return fmt.Sprintf(" with the prefix %q", prefix)
}

func (r *restoring) checkKey(rec *record) error {
	if n := len(rec.Key) - len(r.Prefix) + len(r.ToPrefix); n < 1 || n > ring.MaxKeyBytes {
		return fmt.Errorf("with --to-prefix, the key %.100q would have %d bytes: 1 to %d are possible", rec.Key, n, ring.MaxKeyBytes)
	}
	return nil
}

// hash identifies the options that must stay the same when a restore resumes.
func (r *restoring) hash() []byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%x %t %t", r.Prefix, r.Overwrite, r.ExtendTTL))
	return sum[:]
}

func (r *restoring) note(ctx context.Context, done int, finished bool) error {
	m := r.reader.m
	_, err := r.cluster.Note(ctx, &kringv1.NoteBackupRequest{Forget: finished, Restore: &kringv1.RestoreNote{
		ToPrefix: r.ToPrefix, Options: r.hash(), MomentUnixMillis: m.Moment.UnixMilli(), Done: uint32(done), Partitions: uint32(len(m.Partitions)),
	}})
	return err
}

// Abandon removes the notes of the unfinished restores within a prefix, and returns them. Their keys stay.
func Abandon(ctx context.Context, c Cluster, prefix []byte) (abandoned []*kringv1.RestoreNote, err error) {
	notes, err := c.Note(ctx, &kringv1.NoteBackupRequest{})
	if err != nil {
		return nil, err
	}
	for _, n := range notes.GetRestores() {
		if !bytes.HasPrefix(n.GetToPrefix(), prefix) {
			continue
		}
		if _, err := c.Note(ctx, &kringv1.NoteBackupRequest{Restore: n, Forget: true}); err != nil {
			return abandoned, err
		}
		abandoned = append(abandoned, n)
	}
	return abandoned, nil
}
