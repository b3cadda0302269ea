package archive

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"sort"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// States of a backup.
const (
	Complete   = "complete"
	Unfinished = "unfinished" // running, or interrupted
	Damaged    = "damaged"
	Unreadable = "unreadable" // the target does not deliver a file now, or this release does not know its format
)

const (
	MaxNearbyManifests = 16          // the limit for manifests read around a time, if not all are needed
	MaxClockSkew       = time.Minute // how far clocks may differ before a date counts as wrong
	maxTimeouts        = 8           // after this many files time out, the whole target counts as failed
)

// Summary describes a backup.
type Summary struct {
	Moment    time.Time `json:"moment,omitzero"`
	State     string    `json:"state"`
	Kind      string    `json:"kind,omitempty"` // full or incremental
	Cluster   string    `json:"cluster,omitempty"`
	NewBytes  int64     `json:"new_bytes"`              // the bytes that it has added to the target
	Bytes     int64     `json:"bytes"`                  // the size of all files that it needs
	Keys      *int64    `json:"keys,omitempty"`         // counted by Verify, for the newest complete backup
	Source    time.Time `json:"source_moment,omitzero"` // the cluster was a standby, and had its source's keys of this moment
	Problem   string    `json:"problem,omitempty"`      // why it is damaged or unreadable
	Encrypted bool      `json:"encrypted,omitempty"`
	Tokens    bool      `json:"tokens,omitempty"`    // it has the cluster's tokens
	Restoring bool      `json:"restoring,omitempty"` // it lacks the ranges that a restore had closed
	Misdated  bool      `json:"misdated,omitempty"`  // its moment is in the future, or after that of a later backup
	Follows   string    `json:"follows,omitempty"`   // the kind of the loss between the backup before and this one

	Manifest *Manifest `json:"-"` // nil: not readable
	Err      error     `json:"-"` // the error behind Problem
}

// Summary describes the backup, without checking its files.
func (m *Manifest) Summary() Summary {
	i := Summary{
		Moment: m.Moment, State: Complete, Kind: "full", Cluster: m.Cluster, NewBytes: m.NewBytes, Bytes: m.Bytes(),
		Encrypted: m.Encrypted(), Tokens: m.HasTokens, Restoring: m.Restoring, Manifest: m,
	}
	i.Source, i.Follows = DataMoment(time.Time{}, m.Source), m.precedingLossKind()
	if m.Increments > 0 {
		i.Kind = "incremental"
	}
	if m.Moment.IsZero() {
		i.State = Unfinished
	}
	return i
}

// RecordProblem records the first problem of a backup. Damage replaces a problem that may pass.
func (s *Summary) RecordProblem(err error) {
	switch {
	case err == nil, s.State == Damaged:
	case errors.Is(err, ErrDamaged):
		s.State, s.Problem, s.Err = Damaged, err.Error(), err
	case s.State != Unreadable:
		s.State, s.Problem, s.Err = Unreadable, err.Error(), err
	}
}

func (s *Summary) orderTime() time.Time {
	if s.Manifest == nil {
		return s.Moment
	}
	return s.Manifest.OrderTime()
}

// TimeoutBudget decides when errors of single files mean that the work must stop. It is safe for concurrent use.
type TimeoutBudget struct{ timeouts atomic.Int64 }

// FatalError counts err if it is a timeout. It returns an error if ctx has ended or the budget is spent.
func (b *TimeoutBudget) FatalError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if errors.Is(err, target.ErrTimeout) && b.timeouts.Add(1) >= maxTimeouts {
		return err
	}
	return nil
}

// Catalog is what a target has at one time.
type Catalog struct {
	Target   target.Target
	Listing  Listing
	Backups  []*Summary // the requested backups, in the order in which they were taken
	Barriers []string   // see barrier.go; they are not in Listing
}

// ReadCatalog lists a target and reads its manifests. If near is not zero and the target has no continuous backup, it reads only those
// around that time. A continuous backup may have begun at any backup, however many were taken beside it since.
func ReadCatalog(ctx context.Context, t target.Target, o RunOptions, near time.Time) (*Catalog, error) {
	sizes, err := List(ctx, t)
	if err != nil {
		return nil, err
	}
	if len(sizes.Folders()) > 0 {
		near = time.Time{}
	}
	return ReadManifests(ctx, t, o, sizes, near)
}

// ReadManifests reads the manifests of a listing. If near is not zero, it reads only the newest ones, and the newest up to
// that time. Such a catalog may lack chains. If a clock was wrong, it reads all, because any of them may be the last one.
func ReadManifests(ctx context.Context, t target.Target, o RunOptions, sizes Listing, near time.Time) (*Catalog, error) {
	c := &Catalog{Target: t, Listing: sizes}
	c.extractBarriers(ctx)
	wanted := sizes.BackupMoments()
	if !near.IsZero() && !sizes.Has(MisdatedMarker) {
		end := sort.Search(len(wanted), func(i int) bool { return wanted[i].After(near) })
		wanted = slices.Concat(wanted[max(end-MaxNearbyManifests, 0):end], wanted[max(len(wanted)-MaxNearbyManifests, end):])
	}
	c.Backups = make([]*Summary, len(wanted))
	var p TimeoutBudget
	err := InParallel(ctx, o.Parallel, len(wanted), func(ctx context.Context, i int) error {
		info := c.ReadSummary(ctx, wanted[i])
		if !errors.Is(info.Err, fs.ErrNotExist) { // deleted meanwhile
			c.Backups[i] = info
		}
		return p.FatalError(ctx, info.Err)
	})
	if err != nil {
		return nil, err
	}
	c.Backups = slices.DeleteFunc(c.Backups, func(i *Summary) bool { return i == nil })
	slices.SortFunc(c.Backups, func(a, b *Summary) int {
		return cmp.Or(a.orderTime().Compare(b.orderTime()), a.Moment.Compare(b.Moment))
	})
	limit := time.Now()
	for _, info := range slices.Backward(c.Backups) {
		info.Misdated = info.Moment.After(limit.Add(MaxClockSkew))
		if !info.Misdated {
			limit = info.Moment
		}
	}
	return c, nil
}

// ReadSummary reads the manifest of a moment, and checks it against the listing. The result has any problem.
func (c *Catalog) ReadSummary(ctx context.Context, moment time.Time) *Summary {
	info := Summary{Moment: moment}
	m, err := ReadManifest(ctx, c.Target, ManifestName(moment))
	if err == nil {
		info, err = m.Summary(), m.CheckListing(c.Listing)
	}
	info.RecordProblem(err)
	return &info
}

// IsNameTaken reports whether a file or a barrier has the name.
func (c *Catalog) IsNameTaken(name string) bool {
	return c.Listing.Has(name) || slices.Contains(c.Barriers, name)
}

// LastBackup returns the backup that was taken last, in any state; nil: there is none.
func (c *Catalog) LastBackup() *Summary {
	if len(c.Backups) == 0 {
		return nil
	}
	return c.Backups[len(c.Backups)-1]
}

// LastOrder returns the highest order; zero: there is no backup.
func (c *Catalog) LastOrder() time.Time {
	if last := c.LastBackup(); last != nil {
		return last.orderTime()
	}
	return time.Time{}
}

// ReadCheckpoint returns the backup that is running or was interrupted; nil: there is none.
func (c *Catalog) ReadCheckpoint(ctx context.Context) (*Manifest, error) {
	s := CheckpointFiles.Newest(c.Listing)
	m, err := ReadManifest(ctx, c.Target, s.File())
	switch {
	case errors.Is(err, fs.ErrNotExist), !s.Exists && errors.Is(err, target.ErrRefused):
		return nil, nil
	case err != nil:
		return nil, err
	case !m.After.Equal(c.LastOrder()):
		return nil, nil
	}
	return m, nil
}

// ErrNoBackup means that a target does not have the requested backup.
var ErrNoBackup = errors.New("no backup")
