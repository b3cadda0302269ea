package backup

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
	nearManifests = 16          // that are read around a time, if not all are needed
	clockSlack    = time.Minute // by which clocks may differ before a date counts as wrong
	maxTimeouts   = 8           // of files, after which the target as a whole counts as failed
)

// Info describes a backup.
type Info struct {
	Moment    time.Time `json:"moment,omitzero"`
	State     string    `json:"state"`
	Kind      string    `json:"kind,omitempty"` // full or incremental
	Cluster   string    `json:"cluster,omitempty"`
	NewBytes  int64     `json:"new_bytes"`              // that it has added to the target
	Bytes     int64     `json:"bytes"`                  // of all files that it needs
	Keys      *int64    `json:"keys,omitempty"`         // counted by Verify, for the newest complete backup
	Source    time.Time `json:"source_moment,omitzero"` // the cluster was a standby, and had its source's keys of this moment
	Problem   string    `json:"problem,omitempty"`      // why it is damaged or unreadable
	Encrypted bool      `json:"encrypted,omitempty"`
	Tokens    bool      `json:"tokens,omitempty"`   // it has the cluster's tokens
	Misdated  bool      `json:"misdated,omitempty"` // its moment is in the future, or after that of a later backup

	m   *manifest // nil: not readable
	err error     // of Problem
}

func (m *manifest) info() Info {
	i := Info{
		Moment: m.Moment, State: Complete, Kind: "full", Cluster: m.Cluster, NewBytes: m.NewBytes, Bytes: m.bytes(),
		Encrypted: m.encrypted(), Tokens: m.HasTokens, m: m,
	}
	i.Source = stateOf(time.Time{}, m.Source)
	if m.Increments > 0 {
		i.Kind = "incremental"
	}
	if m.Moment.IsZero() {
		i.State = Unfinished
	}
	return i
}

// judge notes the first problem of a backup. Damage replaces a problem that may pass.
func (i *Info) judge(err error) {
	switch {
	case err == nil, i.State == Damaged:
	case errors.Is(err, ErrDamaged):
		i.State, i.Problem, i.err = Damaged, err.Error(), err
	case i.State != Unreadable:
		i.State, i.Problem, i.err = Unreadable, err.Error(), err
	}
}

func (i *Info) order() time.Time {
	if i.m == nil {
		return i.Moment
	}
	return i.m.order()
}

// patience decides when errors of single files mean that the work must stop. It is safe for concurrent use.
type patience struct{ timeouts atomic.Int64 }

func (p *patience) fatal(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if errors.Is(err, target.ErrTimeout) && p.timeouts.Add(1) >= maxTimeouts {
		return err
	}
	return nil
}

// catalog is what a target has at one time.
type catalog struct {
	target   target.Target
	sizes    map[string]int64
	backups  []*Info  // whose manifests were requested, in the order in which they were taken
	barriers []string // see barrier.go; they are not in sizes
}

// readCatalog lists a target and reads its manifests. If near is not zero and the target has no continuous backup, it reads only those
// around that time. A continuous backup may have begun at any backup, however many were taken beside it since.
func readCatalog(ctx context.Context, t target.Target, o Common, near time.Time) (*catalog, error) {
	sizes, err := t.List(ctx)
	if err != nil {
		return nil, err
	}
	if len(folders(sizes)) > 0 {
		near = time.Time{}
	}
	return readManifests(ctx, t, o, sizes, near)
}

// readManifests reads the manifests of a listing. If near is not zero, it reads only the newest ones, and the newest up to
// that time. Those include the backup that was taken last, also if a clock was wrong. Such a catalog may lack chains.
func readManifests(ctx context.Context, t target.Target, o Common, sizes map[string]int64, near time.Time) (*catalog, error) {
	c := &catalog{target: t, sizes: sizes}
	c.setAsideBarriers(ctx)
	wanted := moments(sizes)
	if !near.IsZero() {
		end := sort.Search(len(wanted), func(i int) bool { return wanted[i].After(near) })
		wanted = slices.Concat(wanted[max(end-nearManifests, 0):end], wanted[max(len(wanted)-nearManifests, end):])
	}
	c.backups = make([]*Info, len(wanted))
	var p patience
	err := each(ctx, o.Parallel, len(wanted), func(ctx context.Context, i int) error {
		info := c.read(ctx, wanted[i])
		if !errors.Is(info.err, fs.ErrNotExist) { // deleted meanwhile
			c.backups[i] = info
		}
		return p.fatal(ctx, info.err)
	})
	if err != nil {
		return nil, err
	}
	c.backups = slices.DeleteFunc(c.backups, func(i *Info) bool { return i == nil })
	slices.SortFunc(c.backups, func(a, b *Info) int { return cmp.Or(a.order().Compare(b.order()), a.Moment.Compare(b.Moment)) })
	limit := time.Now()
	for _, info := range slices.Backward(c.backups) {
		info.Misdated = info.Moment.After(limit.Add(clockSlack))
		if !info.Misdated {
			limit = info.Moment
		}
	}
	return c, nil
}

func (c *catalog) read(ctx context.Context, moment time.Time) *Info {
	info := Info{Moment: moment}
	m, err := readManifest(ctx, c.target, manifestName(moment))
	if err == nil {
		info, err = m.info(), m.checkListing(c.sizes)
	}
	info.judge(err)
	return &info
}

func (c *catalog) uses(name string) bool {
	return listed(c.sizes, name) || slices.Contains(c.barriers, name)
}

// last returns the backup that was taken last, in any state; nil: there is none.
func (c *catalog) last() *Info {
	if len(c.backups) == 0 {
		return nil
	}
	return c.backups[len(c.backups)-1]
}

// lastOrder returns the highest order; zero: there is no backup.
func (c *catalog) lastOrder() time.Time {
	if last := c.last(); last != nil {
		return last.order()
	}
	return time.Time{}
}

// checkpoint returns the backup that is running or was interrupted; nil: there is none.
func (c *catalog) checkpoint(ctx context.Context) (*manifest, error) {
	s := checkpoints.newest(c.sizes)
	m, err := readManifest(ctx, c.target, s.file())
	switch {
	case errors.Is(err, fs.ErrNotExist), !s.exists && errors.Is(err, target.ErrRefused):
		return nil, nil
	case err != nil:
		return nil, err
	case !m.After.Equal(c.lastOrder()):
		return nil, nil
	}
	return m, nil
}
