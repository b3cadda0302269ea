package readback

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/tree"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// ChangesOptions are the options of Changes.
type ChangesOptions struct {
	archive.RunOptions
	Prefix       []byte
	ExactKey     bool // Prefix is a whole key
	OnlyDeletes  bool // omit the writes
	Since, Until time.Time
}

// Change is the last change of a key between two moments of a continuous backup.
type Change struct {
	Before  time.Time // the last moment without it
	Moment  time.Time // the first moment with it
	Key     []byte    // valid only during the call
	Deleted bool      // also true if the key has expired
}

// Changes calls visit for the changes of some keys between two times, ordered by their moments. It says which parts of that
// time the continuous backup lacks. It returns the last moment that it has read.
func Changes(ctx context.Context, t target.Target, o ChangesOptions, visit func(Change) error) (time.Time, error) {
	c, err := archive.ReadCatalog(ctx, t, o.RunOptions, time.Time{})
	if err != nil {
		return time.Time{}, err
	}
	chains := slices.DeleteFunc(c.Chains(), func(ch archive.Chain) bool { return !ch.Unpruned || ch.Base.Moment.After(o.Until) })
	if len(chains) == 0 {
		return time.Time{}, fmt.Errorf("%s has %w of 'kring backup --continuous' up to %s", t, archive.ErrNoBackup, archive.FormatMoment(o.Until))
	}
	reached := o.Since
	for i, ch := range chains {
		switch reaches, err := c.ChainReaches(ctx, ch, o.Since); {
		case err != nil:
			return reached, err
		case !reaches && i+1 < len(chains):
			continue
		case ch.Base.Err != nil:
			return reached, fmt.Errorf("the moments after the backup of %s cannot be restored: %w\n%s", archive.FormatMoment(ch.Base.Moment), ch.Base.Err, skipAdvice(chains[i+1:]))
		case ch.Base.Moment.After(reached) && !sameCut(ch.Base.Moment, reached):
			o.Notify(fmt.Sprintf("warning: the changes between %s and %s are not in the continuous backup", archive.FormatMoment(reached), archive.FormatMoment(ch.Base.Moment)))
		}
		r := replay{RunOptions: o.RunOptions, catalog: c, chain: ch, fromMillis: o.Since.UnixMilli() + 1}
		r.isLastSegment = func(n archive.SegmentName) bool { return !n.Partial && n.Moment >= o.Until.UnixMilli() }
		r.visit = func(n archive.SegmentName, pages []archive.LogPage) error { return o.visitPages(n, pages, visit) }
		err := r.run(ctx)
		if broken := new(archive.BrokenChainError); errors.As(err, &broken) {
			err = fmt.Errorf("%w\nThe moments after %s cannot be restored. %s", broken.Cause, archive.FormatMoment(broken.LastGood), skipAdvice(chains[i+1:]))
		}
		if err != nil {
			return r.lastGoodMoment, err
		}
		reached = r.lastGoodMoment
	}
	return reached, nil
}

// skipAdvice says how to read the chains after a damaged one.
func skipAdvice(later []archive.Chain) string {
	if len(later) == 0 {
		return "'kring backup list' shows the periods that remain"
	}
	return fmt.Sprintf("For the changes after the damage, give --since %s", archive.FormatMoment(later[0].Base.Moment))
}

func (o *ChangesOptions) visitPages(n archive.SegmentName, pages []archive.LogPage, visit func(Change) error) error {
	if !archive.TimeFromMillis(n.After).Before(o.Until) {
		return nil
	}
	if !n.Partial && archive.TimeFromMillis(n.Moment).Sub(archive.TimeFromMillis(n.After)) > archive.MaxMomentSpacing {
		o.Notify(fmt.Sprintf("warning: the continuous backup has no moment between %s and %s, so it has only the last change of each key in that time",
			archive.FormatMoment(archive.TimeFromMillis(n.After)), archive.FormatMoment(archive.TimeFromMillis(n.Moment))))
	}
	for _, p := range pages {
		for _, rec := range p.Records {
			c := Change{Before: archive.TimeFromMillis(n.After), Moment: archive.TimeFromMillis(n.Moment), Key: rec.Key, Deleted: rec.Kind == kringv1.BackupRecord_KIND_DELETED}
			if !o.matchesKey(rec.Key) || o.OnlyDeletes && !c.Deleted {
				continue
			}
			if err := visit(c); err != nil {
				return err
			}
		}
	}
	return nil
}

// matchesKey leaves out the gateways' own keys, unless the prefix asks for them. It never selects a page of a large collection:
// each change of a page also changes the collection's key.
func (o *ChangesOptions) matchesKey(key []byte) bool {
	own := func(key []byte) bool { return string(key) >= ownkeys.RangeStart && string(key) < ownkeys.RangeEnd }
	matches := bytes.HasPrefix(key, o.Prefix) && (!o.ExactKey || len(key) == len(o.Prefix))
	return matches && own(key) == own(o.Prefix) && tree.HiddenPrefixOf(key) == ""
}
