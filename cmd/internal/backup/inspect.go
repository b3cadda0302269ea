package backup

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// States of a backup.
const (
	Complete   = "complete"
	Unfinished = "unfinished" // running, or interrupted
	Damaged    = "damaged"
)

// Info describes a backup.
type Info struct {
	Moment   time.Time `json:"moment,omitzero"`
	State    string    `json:"state"`
	Kind     string    `json:"kind,omitempty"` // full or incremental
	Cluster  string    `json:"cluster,omitempty"`
	NewBytes int64     `json:"new_bytes"`         // that it has added to the target
	Bytes    int64     `json:"bytes"`             // of all files that it needs
	Keys     *int64    `json:"keys,omitempty"`    // counted by Verify, for the newest complete backup
	Problem  string    `json:"problem,omitempty"` // why it is damaged

	m *manifest // nil: not readable
}

func (m *manifest) info() Info {
	i := Info{Moment: m.Moment, State: Complete, Kind: "full", Cluster: m.Cluster, NewBytes: m.NewBytes, Bytes: m.bytes(), m: m}
	if m.Increments > 0 {
		i.Kind = "incremental"
	}
	if m.Moment.IsZero() {
		i.State = Unfinished
	}
	return i
}

// judge notes an error that means damage, and returns any other.
func (i *Info) judge(err error) error {
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	i.State, i.Problem = Damaged, cmp.Or(i.Problem, err.Error())
	return nil
}

// List describes the backups in a target, oldest first. It checks the manifests, and the sizes of the other files.
func List(ctx context.Context, t target.Target, o Common) ([]Info, error) {
	sizes, err := t.List(ctx)
	if err != nil {
		return nil, err
	}
	all := moments(sizes)
	infos := make([]Info, len(all)+1) // the last is for the checkpoint
	err = each(ctx, o.Parallel, len(all), func(ctx context.Context, i int) error {
		m, err := readManifest(ctx, t, manifestName(all[i]))
		if errors.Is(err, fs.ErrNotExist) { // deleted meanwhile
			return nil
		}
		if infos[i].Moment = all[i]; err == nil {
			infos[i], err = m.info(), m.checkSizes(sizes)
		}
		return infos[i].judge(err)
	})
	if err != nil {
		return nil, err
	}
	switch m, err := readManifest(ctx, t, checkpointName); {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, ErrDamaged): // the next backup replaces it
	case err != nil:
		return nil, err
	case len(all) == 0 || m.After.Equal(all[len(all)-1]):
		infos[len(all)] = m.info()
	}
	return slices.DeleteFunc(infos, func(i Info) bool { return i.State == "" }), nil
}

// Verify is List, and also checks every byte of the data files. Then it reads the newest complete backup as a restore
// does, and counts its keys.
func Verify(ctx context.Context, t target.Target, o Common) ([]Info, error) {
	infos, err := List(ctx, t, o)
	if err != nil {
		return nil, err
	}
	var files []file
	users := make(map[file][]*Info)
	for i := range infos {
		if infos[i].State != Complete {
			continue
		}
		for _, f := range infos[i].m.Files {
			if users[f] = append(users[f], &infos[i]); len(users[f]) == 1 {
				files = append(files, f)
			}
		}
	}
	wrong := make([]bool, len(files))
	var done atomic.Int64
	err = each(ctx, o.Parallel, len(files), func(ctx context.Context, i int) error {
		b, err := t.Get(ctx, files[i].Name, 0, files[i].Bytes)
		wrong[i] = checksum(b) != files[i].SHA256
		o.Progress("reading files", done.Add(1), int64(len(files)))
		return err
	})
	if err != nil {
		return nil, err
	}
	for i, f := range files {
		for _, user := range users[f] {
			if wrong[i] {
				user.State, user.Problem = Damaged, damaged(f.Name, "its checksum is wrong").Error()
			}
		}
	}
	for i := len(infos) - 1; i >= 0; i-- {
		if info := &infos[i]; info.State == Complete {
			return infos, info.judge(info.countKeys(ctx, t, o))
		}
	}
	return infos, nil
}

func (i *Info) countKeys(ctx context.Context, t target.Target, o Common) error {
	r, err := newReader(ctx, t, i.m, nil, o.Parallel)
	if err != nil {
		return err
	}
	counts, err := r.count(ctx, o, 0, func(*record) error { return nil })
	if err == nil {
		i.Keys = new(sum(counts))
	}
	return err
}

// count reads and checks the keys of the partitions from first on. It returns their number in each partition.
func (r *reader) count(ctx context.Context, o Common, first int, check func(*record) error) ([]int64, error) {
	counts := make([]int64, len(r.layers))
	var done atomic.Int64
	return counts, each(ctx, o.Parallel, len(counts)-first, func(ctx context.Context, i int) error {
		n := int64(0)
		err := r.walk(ctx, first+i, func(rec *record) error {
			n++
			return check(rec)
		})
		counts[first+i] = n
		o.Progress("checking the backup", done.Add(1), int64(len(counts)-first))
		return err
	})
}

func sum(counts []int64) (n int64) {
	for _, c := range counts {
		n += c
	}
	return n
}
