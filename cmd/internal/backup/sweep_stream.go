package backup

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
)

// sweepStream deletes the folders of segments that no remaining backup leads to. It reads the manifests after the markers,
// because a stream writes them in the opposite order.
func (p *pruner) sweepStream(ctx context.Context, deleted []*Info) error {
	candidates := folders(p.catalog.sizes)
	if len(candidates) == 0 {
		return nil
	}
	alone, err := p.keptAlone()
	if err != nil {
		return err
	}
	now, err := p.target.List(ctx)
	if err != nil {
		return err
	}
	var reached []string
	for _, info := range p.remaining(ctx, now, deleted) {
		if info.m == nil { // unusedData has said so
			return nil
		}
		if !slices.Contains(alone, info) {
			reached = append(reached, info.m.Stream)
		}
	}
	needed, next := make(map[string]bool), make(map[string][]string)
	for _, f := range folders(now) {
		next[f.parent] = append(next[f.parent], f.id)
	}
	for ; len(reached) > 0; reached = reached[1:] {
		if id := reached[0]; !needed[id] {
			needed[id], reached = true, append(reached, next[id]...)
		}
	}
	for _, f := range slices.Backward(candidates) {
		if needed[f.id] {
			continue
		}
		if err := p.deleteFolder(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

// keptAlone returns the backups that keep no segments. Otherwise the oldest monthly backup would keep every segment since.
func (p *pruner) keptAlone() ([]*Info, error) {
	if p.keep.KeepsAll() {
		return nil, nil
	}
	old, err := Retention{Last: p.keep.Last, Within: p.keep.Within}.doomed(p.catalog.backups)
	if err != nil {
		return nil, err
	}
	if bases := p.catalog.bases(); len(bases) > 0 { // a running stream continues it
		old = slices.DeleteFunc(old, func(i *Info) bool { return i == bases[len(bases)-1] })
	}
	silent := *p
	silent.Say = func(string) {}
	return silent.spareUsed(old)
}

// deleteFolder deletes the marker last, so that the next run finds the rest after an interruption.
func (p *pruner) deleteFolder(ctx context.Context, f folder) error {
	sizes, err := p.target.ListFolder(ctx, folderPath(f.id))
	if err != nil {
		return err
	}
	names := slices.Sorted(maps.Keys(sizes))
	var freed atomic.Int64
	err = each(ctx, p.Parallel, len(names), func(ctx context.Context, i int) error {
		name := names[len(names)-1-i] // what remains still has no gap
		if !p.result.DryRun {
			if err := p.target.Delete(ctx, folderPath(f.id)+"/"+name); err != nil {
				return err
			}
		}
		freed.Add(max(sizes[name], 0))
		return nil
	})
	p.result.FreedBytes += freed.Load()
	if err != nil {
		return err
	}
	return p.delete(ctx, f.marker())
}
