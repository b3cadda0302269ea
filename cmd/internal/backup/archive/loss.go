package archive

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kringdb/kring/internal/wording"
)

// Kinds of losses.
const (
	LossByRecovery = "recovery" // an operator has dropped the in-sync copies of partitions
	LossByRollback = "rollback" // disks were set back
)

// Loss says that the cluster has lost writes which the target has. Each later manifest repeats it until an operator releases it. So
// a reader that sees any backup after the loss also sees the loss. Until the release, the moment Before is held: pruning keeps it,
// and a standby does not pass it.
type Loss struct {
	Kind   string    `json:"kind"`
	Before time.Time `json:"before"`                  // the last moment before the loss; it identifies the loss
	Backup time.Time `json:"backup"`                  // the backup with which a restore of Before begins
	Source int64     `json:"source_moment,omitempty"` // CutMetadata.Source at Before
	After  time.Time `json:"after,omitzero"`          // the moment of the keys in the first backup after the loss
}

// DescribeLossKind describes a kind of loss.
func DescribeLossKind(kind string) string {
	if kind == LossByRecovery {
		return "a forced recovery"
	}
	return "a rollback of disks"
}

// HappenedAfter reports whether the loss came after the keys of a moment. The clock may have gone back with the disks.
func (l Loss) HappenedAfter(moment time.Time) bool {
	return moment.Before(l.After) || !moment.After(DataMoment(l.Before, l.Source))
}

func (l Loss) String() string {
	return fmt.Sprintf("%s has dropped writes that the cluster had at %s", DescribeLossKind(l.Kind), FormatMoment(DataMoment(l.Before, l.Source)))
}

// RestoreCommand returns the command that brings the lost keys back from a target.
func (l Loss) RestoreCommand(location string) string {
	return fmt.Sprintf("kring restore %s --merge --at %s", wording.ShellWord(location), FormatMoment(l.Before))
}

// ReleaseCommand returns the command that releases the loss in a target.
func (l Loss) ReleaseCommand(location string) string {
	return fmt.Sprintf("kring backup release %s %s", wording.ShellWord(location), FormatMoment(l.Before))
}

// Advice says what an operator can do about the loss. Each command has a line of its own.
func (l Loss) Advice(location string) string {
	return fmt.Sprintf("To bring the missing keys back into that cluster, run:\n%s\nAfter that, or to do without them, "+
		"let pruning and standbys continue. Standbys then delete the keys that the source lacks:\n%s",
		l.RestoreCommand(location), l.ReleaseCommand(location))
}

// ReleaseMarker returns the name of the file that releases the loss of a moment.
func ReleaseMarker(before time.Time) string { return fmt.Sprint(ReleasedPrefix, before.UnixMilli()) }

// StandbyReleaseMarker returns the name of the file that releases only the standbys that have stopped at exactly this moment.
// They may have the last copy of later keys than the target's, so the release of the target's loss must not cover them.
func StandbyReleaseMarker(moment time.Time) string { return ReleaseMarker(moment) + "-standby" }

// ReleasedMoments returns the released moments of a listing in Unix milliseconds, oldest first.
func (sizes Listing) ReleasedMoments() (all []int64) {
	for name := range sizes {
		millis, err := strconv.ParseInt(strings.TrimPrefix(name, ReleasedPrefix), 10, 64)
		if err == nil && name == ReleaseMarker(TimeFromMillis(millis)) {
			all = append(all, millis)
		}
	}
	slices.Sort(all)
	return all
}

// ReleasedSince reports whether a listing has the marker of a release for a moment from since on.
func (sizes Listing) ReleasedSince(since time.Time) bool {
	return slices.ContainsFunc(sizes.ReleasedMoments(), func(millis int64) bool { return millis >= since.UnixMilli() })
}

// HeldLosses returns the losses that a listing has no marker of a release for.
func (sizes Listing) HeldLosses(losses []Loss) []Loss {
	return slices.DeleteFunc(append([]Loss{}, losses...), func(l Loss) bool { return sizes.Has(ReleaseMarker(l.Before)) })
}

// HeldLosses returns the losses that no operator has released, oldest first. Older releases do not repeat them, and many of their backups hide
// them from the next one. So a loss that a later manifest omits stays held, unless it is a standby's, which ends without an operator.
func (c *Catalog) HeldLosses() []Loss {
	var all []Loss
	for _, info := range c.Backups {
		if m := info.Manifest; m != nil && m.Losses != nil {
			all = append(slices.DeleteFunc(all, func(l Loss) bool { return l.Source != 0 || m.recordsLoss(l) }), m.Losses...)
		}
	}
	return c.Listing.HeldLosses(all)
}

// NewestBackupWithLoss returns the newest backup that records a loss; nil: none does.
func (c *Catalog) NewestBackupWithLoss(l Loss) *Summary {
	for _, info := range slices.Backward(c.Backups) {
		if info.Manifest != nil && info.Manifest.recordsLoss(l) {
			return info
		}
	}
	return nil
}

func (m *Manifest) recordsLoss(l Loss) bool {
	return slices.ContainsFunc(m.Losses, func(own Loss) bool { return own.Before.Equal(l.Before) })
}

// precedingLossKind returns the kind of the loss that came between the backup and the one before; empty: none did.
func (m *Manifest) precedingLossKind() string {
	if n := len(m.Losses); n > 0 && m.Losses[n-1].After.Equal(DataMoment(m.Moment, m.Source)) {
		return m.Losses[n-1].Kind
	}
	return ""
}

// NewestPoint returns the last moment of a chain that can be restored, as far as names show.
func (c *Catalog) NewestPoint(ctx context.Context, ch Chain) (p RestorePoint, _ error) {
	for s, err := range c.StateIntervals(ctx, ch) {
		if err != nil || s.Problem != nil {
			return p, err
		}
		p = RestorePoint{Moment: s.To, BackupMoment: ch.Base.Moment, Chain: ch, LastSegment: s.lastSegment}
	}
	return p, nil
}
