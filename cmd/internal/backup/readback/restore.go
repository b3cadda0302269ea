package readback

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// RestoreOptions are the options of Restore.
type RestoreOptions struct {
	archive.RunOptions
	At        time.Time // use the newest moment up to this time; zero: that of an unfinished restore, or the newest
	FailOnGap bool      // refuse a moment long before At, unless no key has changed in between; Overwrite implies it
	Prefix    []byte    // selects the keys in the backup
	ToPrefix  []byte    // replaces Prefix
	Merge     bool      // the cluster may have keys with ToPrefix
	Overwrite bool      // replace keys that exist
	ExtendTTL bool      // add the age of the backup to every expiry
	DryRun    bool
	Versions  string        // VersionsAuto, VersionsRaise or VersionsKeep
	Timeout   time.Duration // how long copies may take to catch up after versions were raised

	Settings bool                   // also restore the default TTLs and the limits for transfers
	Tokens   bool                   // also restore the tokens
	NoKeys   bool                   // restore only those
	Control  archive.SettingsClient // needed for Settings and Tokens

	BatchKeys, SpoolBytes int // 0: the defaults
}

// RestoreResult says what one run has done, or would do.
type RestoreResult struct {
	Moment time.Time `json:"moment"` // the moment of the data
	// Saved is set for the backup of a standby. It is the moment that selects the backup, and Moment is one of the source.
	Saved    time.Time `json:"saved,omitzero"`
	Gap      *Gap      `json:"gap,omitempty"`
	DryRun   bool      `json:"dry_run"`
	Written  int64     `json:"written"`
	Kept     int64     `json:"kept"`               // keys that exist, and keep their present value
	Replaced int64     `json:"replaced,omitempty"` // a part of Written; only a dry run counts them
	Expired  int64     `json:"expired"`
	Earlier  int64     `json:"earlier,omitempty"` // keys that an earlier run has written, and that are still there

	Target       string         `json:"target"`
	Limits       bool           `json:"limits,omitempty"`       // the limits for transfers are those of the backup
	DefaultTTLs  int            `json:"default_ttls,omitempty"` // how many rules the backup has
	LimitsMoment time.Time      `json:"limits_moment,omitzero"` // older than Moment if its segments have no settings
	Tokens       []string       `json:"tokens,omitempty"`       // the backup's tokens that the cluster now has
	NotRestored  []string       `json:"not_restored,omitempty"` // each with its reason
	Closed       []string       `json:"closed,omitempty"`       // prefixes that stay closed, as at Moment
	Continues    bool           `json:"continues,omitempty"`    // this cluster may now add backups to the target
	Held         []archive.Loss `json:"held,omitempty"`         // the losses just after Moment that no operator has released
}

func (r *RestoreResult) addNotRestored(format string, args ...any) {
	r.NotRestored = append(r.NotRestored, fmt.Sprintf(format, args...))
}

// restoreRun is one run of Restore.
type restoreRun struct {
	RestoreOptions
	cluster         Cluster
	clusterID       string
	target          target.Target
	catalog         *archive.Catalog
	point           archive.RestorePoint
	gap             *Gap                   // nil: none
	successorMarker string                 // the marker that passes the target on, as of the beginning; empty: the restore does not
	sourceMillis    int64                  // the point's archive.CutMetadata.Source
	manifest        *archive.Manifest      // the manifest of the point's backup
	spool           *spool                 // nil: the point has no segments
	settings        *archive.SavedSettings // those of the point, after readMoment; nil: it has none
	limitsMoment    time.Time              // see RestoreResult
	revoked         map[string]bool        // the names of the point's tokens that later moments lack
	keptClosed      [][]byte               // the prefixes in the cluster whose keys the point lacks
	reader          *reader
	isResumed       bool
	firstPartition  int                  // partitions of the backup that earlier runs have restored
	nodeStartIDs    archive.NodeStartIDs // the processes before the first write
	claim           rangeClaim
	pins            []archive.Pin // the pins to delete at the end
}

// Restore writes the keys of a backup to a cluster. It reads all of them once before it changes anything. The
// coordinators have a note of its progress until it is complete. Meanwhile no other restore can write into its range,
// and unless it merges, clients cannot reach that range.
// The tokens come after the keys, so that no application sees half of a merge either.
func Restore(ctx context.Context, c Cluster, t target.Target, o RestoreOptions) (*RestoreResult, error) {
	r := &restoreRun{RestoreOptions: o, cluster: c, target: t}
	counts, err := r.prepare(ctx)
	defer r.closeSpool()
	if err != nil {
		r.unpinAfterFailure(ctx)
		if errors.Is(err, archive.ErrDamaged) && !errors.As(err, new(*archive.BrokenChainError)) {
			err = fmt.Errorf("%w\n'kring backup verify' shows which backups are intact; --at selects one", err)
		}
		return nil, fmt.Errorf("%w\nThis run has written no keys", err)
	}
	result := r.newResult()
	if !r.NoKeys {
		if err := r.loadKeys(ctx, counts, result); err != nil {
			return nil, err
		}
	}
	// The settings precede the opening of the range, so that the first writes of clients get their default TTLs.
	settingsErr := r.restoreSettings(ctx, r.settings, r.coversAllKeys() && r.manifest.Cluster != r.clusterID, result)
	if r.claim.holder != 0 {
		if err := r.unpinBackup(ctx, r.keptClosed); err != nil {
			return nil, fmt.Errorf("%w\nAll keys are restored, but the coordinators have not noted that. "+
				"Run the same command again", err)
		}
	}
	if r.successorMarker != "" {
		result.Continues = r.markAsSuccessor(ctx)
	}
	if settingsErr != nil {
		return nil, fmt.Errorf("%w\nOnly settings or tokens are missing. Run the command again with --no-keys --at %s",
			settingsErr, archive.FormatMoment(r.point.Moment))
	}
	return result, nil
}

// dataMoment returns the moment at which a cluster had the keys of the point.
func (r *restoreRun) dataMoment() time.Time {
	return archive.DataMoment(r.point.Moment, r.sourceMillis)
}

func (r *restoreRun) newResult() *RestoreResult {
	result := &RestoreResult{Moment: r.dataMoment(), Gap: r.gap, DryRun: r.DryRun, Target: r.target.String()}
	if r.sourceMillis != 0 {
		result.Saved = r.point.Moment
	}
	for _, prefix := range r.keptClosed {
		result.Closed = append(result.Closed, string(prefix))
	}
	for _, l := range r.catalog.HeldLosses() {
		if !r.NoKeys && !r.DryRun && l.Before.Equal(r.point.Moment) {
			result.Held = append(result.Held, l)
		}
	}
	return result
}

// checkLosses warns of a moment after a held loss. A merge of the newest moment into the cluster of the loss is probably meant to undo
// that, and would restore none of the lost keys. So it fails.
func (r *restoreRun) checkLosses() error {
	if r.isResumed || r.NoKeys {
		return nil
	}
	for _, l := range slices.Backward(r.catalog.HeldLosses()) {
		text := fmt.Sprintf("%s, so this later moment may lack keys. %s", l, l.Advice(r.target.String()))
		switch {
		case l.HappenedAfter(r.dataMoment()):
		case r.At.IsZero() && r.Merge && r.manifest.Cluster == r.clusterID:
			return fmt.Errorf("%s\nTo restore the newest moment all the same, add --at %s", text, archive.FormatMoment(r.point.Moment))
		default:
			r.Notify("warning: " + text)
		}
	}
	return nil
}

func (r *restoreRun) coversAllKeys() bool { return len(r.Prefix) == 0 && len(r.ToPrefix) == 0 }

// prepare does everything before the first write. It returns the number of keys to restore from each partition.
func (r *restoreRun) prepare(ctx context.Context) ([]int64, error) {
	switch err := r.open(ctx); {
	case err != nil:
		return nil, err
	case r.NoKeys:
		return nil, r.readMoment(ctx)
	}
	raise, err := r.mustRaiseVersions(ctx, r.manifest)
	if err == nil {
		err = r.checkGap(ctx)
	}
	writesAllKeys := r.coversAllKeys() && !r.DryRun
	if err == nil && writesAllKeys && r.catalog.LastBackup().Cluster != r.clusterID {
		r.successorMarker, err = r.catalog.SuccessorMarker(ctx, r.clusterID)
	}
	if err != nil {
		return nil, err
	}
	if !r.DryRun {
		if err := r.pinBackup(ctx); err != nil {
			return nil, err
		}
	}
	var counts []int64
	group, running := errgroup.WithContext(ctx)
	group.Go(func() error { return r.awaitClaim(running) })
	if !r.DryRun {
		group.Go(func() error {
			r.nodeStartIDs = archive.FetchNodeStartIDs(running, r.cluster, r.RunOptions)
			return nil
		})
	}
	group.Go(func() (err error) {
		counts, err = r.verifyAndCountKeys(running)
		return err
	})
	switch err := group.Wait(); {
	case err != nil:
		return nil, err
	case sum(counts) == 0:
		return nil, fmt.Errorf("the backup of %s has no keys%s: --at selects an earlier one", archive.FormatMoment(r.dataMoment()), describePrefix(r.Prefix))
	case raise && r.DryRun:
		r.Notify("the restore would first raise the versions of this cluster")
	case raise:
		if err := RaiseVersions(ctx, r.cluster, r.RunOptions, r.manifest.HighestVersion(), r.Timeout); err != nil {
			return nil, fmt.Errorf("%w\nThe versions are not raised yet. Raising needs an administrator and all nodes: run the command "+
				"again with those, or give --versions keep (old ETags may match)", err)
		}
	}
	return counts, nil
}

// open chooses the moment, and reads the manifest of its backup.
func (r *restoreRun) open(ctx context.Context) (err error) {
	near := r.At
	if near.IsZero() {
		near = time.Now()
	}
	if r.catalog, err = archive.ReadCatalog(ctx, r.target, r.RunOptions, near); err != nil {
		return err
	}
	if r.point, err = r.catalog.Locate(ctx, r.At, r.RunOptions); err != nil {
		return err
	}
	notes, err := r.cluster.UpdateNotes(ctx, &kringv1.NoteBackupRequest{})
	if err != nil {
		return err
	}
	r.clusterID, r.claim.notes = notes.GetClusterId(), notes
	if !r.NoKeys {
		if err := r.resume(ctx, notes); err != nil {
			return err
		}
	}
	if r.manifest, err = archive.ReadManifest(ctx, r.target, archive.ManifestName(r.point.BackupMoment)); err != nil {
		return err
	}
	r.firstPartition = min(r.firstPartition, len(r.manifest.Partitions))
	if !r.manifest.Encrypted() && !r.SecretKeys.Empty() {
		r.Notify(fmt.Sprintf("the backup of %s is not encrypted", archive.FormatMoment(r.point.Moment)))
	}
	if r.manifest.Source != 0 { // a cluster that is no standby at its backup is none later
		cut, err := r.catalog.CutOf(ctx, r.point, r.manifest)
		if ignoreDamage(err) != nil { // the restore reports damage with the last good moment
			return err
		}
		r.sourceMillis = cut.SourceMillis
	}
	if r.settings, err = r.manifest.ReadSettings(r.SecretKeys); err != nil {
		return err
	}
	r.limitsMoment = r.manifest.Moment
	if r.Settings || r.Tokens {
		if _, err := r.Control.Tokens(ctx); err != nil {
			return fmt.Errorf("--settings and --tokens need an administrator: %w", err)
		}
	}
	return r.checkLosses()
}

// readMoment reads the segments of the point, and checks that its settings allow the restore.
func (r *restoreRun) readMoment(ctx context.Context) error {
	err := r.readSegments(ctx)
	if err == nil {
		err = r.checkSettings()
	}
	if err == nil && !r.NoKeys {
		err = r.checkClosedRanges()
	}
	if err == nil && r.Tokens {
		r.revoked, err = r.findRevokedTokens(ctx)
	}
	return err
}

// verifyAndCountKeys reads and checks the keys of the range. It ignores what earlier checks have found, because the range may not need
// the damaged part of a file.
func (r *restoreRun) verifyAndCountKeys(ctx context.Context) (counts []int64, err error) {
	sizes := maps.Clone(r.catalog.Listing)
	maps.DeleteFunc(sizes, func(name string, _ int64) bool { return strings.HasPrefix(name, archive.DamagedPrefix) })
	if err := r.manifest.CheckListing(sizes); err != nil {
		return nil, err
	}
	if err := r.readMoment(ctx); err != nil {
		return nil, err
	}
	err = archive.RetryOnDamage(func() (err error) {
		if r.reader, err = r.newReader(ctx, r.Prefix); err == nil {
			counts, err = r.reader.countKeys(ctx, r.RunOptions, r.checkKey)
		}
		return err
	})
	if r.manifest.CheckListing(r.catalog.Listing) == nil {
		archive.MarkDamage(ctx, r.target, r.RunOptions, err)
	}
	return counts, err
}

// resume continues an unfinished restore with the same options, at its moment. Otherwise it checks that the range may be
// written.
func (r *restoreRun) resume(ctx context.Context, notes *kringv1.BackupNotes) error {
	if err := r.checkNoOverlap(notes); err != nil {
		return err
	}
	occupied, err := r.cluster.HasKeys(ctx, r.ToPrefix)
	n := findNote(notes, r.ToPrefix)
	r.claim.wasEmpty, r.isResumed = !occupied, n != nil
	lacksMoment := n.GetMomentUnixMillis() == 0 // any note comes from the nodes, a backup, or a standby's source
	needsAt := n != nil && lacksMoment && occupied
	switch {
	case err != nil:
		return err
	case n == nil && occupied && !r.Merge:
		return r.occupiedError()
	case needsAt && n.GetClosed():
		return r.unknownKeysError()
	case needsAt && r.At.IsZero():
		return fmt.Errorf("a restore of these keys is not finished, and the coordinators do not know its backup: "+
			"give its moment in --at. Or forget it:\n%s", abandonCommand(r.ToPrefix))
	case lacksMoment:
		return nil
	}
	moment := time.UnixMilli(n.GetMomentUnixMillis())
	earlier, found, err := r.locateExactly(ctx, moment)
	var backup *archive.Manifest
	if found {
		backup, err = archive.ReadManifest(ctx, r.target, archive.ManifestName(earlier.BackupMoment))
	}
	var advice string
	switch {
	case err != nil:
		return err
	case !found:
		advice = fmt.Sprintf("%s does not have that backup. Give the target that has it", r.target)
	case !bytes.Equal(n.GetOptions(), r.hashWithSource(backup)) && !bytes.Equal(n.GetOptions(), r.Hash()):
		advice = "resume it with its target, --prefix, --overwrite and --extend-ttl"
	case r.At.IsZero() && n.GetInherited():
		advice = "restored coordinators cannot know whether it has ended since. To resume it, give --at " +
			archive.FormatMoment(moment)
	case !r.At.IsZero() && !moment.Equal(r.point.Moment):
		advice = "resume it with --at " + archive.FormatMoment(moment)
	}
	if advice != "" {
		return fmt.Errorf("a restore of these keys from the backup of %s is not finished: %s. Or forget it:\n%s",
			archive.FormatMoment(moment), advice, abandonCommand(r.ToPrefix))
	}
	r.point, r.firstPartition = earlier, int(n.GetDone())
	r.Notify(fmt.Sprintf("resuming the restore of %s after %d of %d partitions",
		archive.FormatMoment(moment), n.GetDone(), n.GetPartitions()))
	return nil
}

func abandonCommand(prefix []byte) string {
	return "kring restore --abandon --to-prefix " + wording.ShellWord(string(prefix))
}

func describePrefix(prefix []byte) string {
	if len(prefix) == 0 {
		return ""
	}
	return fmt.Sprintf(" with the prefix %q", prefix)
}

func (r *restoreRun) checkKey(rec *record) error {
	if n := len(rec.Key) - len(r.Prefix) + len(r.ToPrefix); n < 1 || n > ring.MaxKeyBytes {
		return fmt.Errorf("with --to-prefix, the key %.100q would have %d bytes: 1 to %d are possible", rec.Key, n, ring.MaxKeyBytes)
	}
	return nil
}

// Hash identifies the options that must stay the same when a restore resumes.
func (o *RestoreOptions) Hash() []byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%x %t %t", o.Prefix, o.Overwrite, o.ExtendTTL))
	return sum[:]
}

// hashWithSource is Hash, and also identifies the cluster of a backup, because the continuous backups of two clusters
// have the same moments. The notes of 0.14.0 have only Hash.
func (o *RestoreOptions) hashWithSource(backup *archive.Manifest) []byte {
	sum := sha256.Sum256(append(o.Hash(), backup.Cluster...))
	return sum[:]
}

// Abandon removes the notes of the unfinished restores within a prefix, and returns them. Their keys stay, and are
// open to clients again.
func Abandon(
	ctx context.Context, c Cluster, prefix []byte, notify func(string),
) (abandoned []*kringv1.RestoreNote, err error) {
	notes, err := c.UpdateNotes(ctx, &kringv1.NoteBackupRequest{})
	if err != nil {
		return nil, err
	}
	for _, n := range notes.GetRestores() {
		if !bytes.HasPrefix(n.GetToPrefix(), prefix) {
			continue
		}
		after, err := c.UpdateNotes(ctx, &kringv1.NoteBackupRequest{Restore: n, Forget: true})
		if err != nil {
			return abandoned, err
		}
		if n.GetClosed() {
			awaitOpen(ctx, c, n.GetToPrefix(), after.GetFence(), notify)
		}
		abandoned = append(abandoned, n)
	}
	return abandoned, nil
}
