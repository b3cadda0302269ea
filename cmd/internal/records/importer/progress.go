package importer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/kringdb/kring/cmd/internal/records/redis"
	"github.com/kringdb/kring/internal/durable"
)

// progressFile says how many records of a source are stored in which cluster. Without a path, it does nothing.
type progressFile struct {
	path     string
	exists   bool
	lastSave time.Time
	Records  uint64    `json:"records"`
	Size     int64     `json:"size"`
	Modified time.Time `json:"modified"`
	Options  string    `json:"options"`
	Cluster  string    `json:"cluster"`
	MaxValue int64     `json:"max_value,omitempty"` // decides which keys of an export are records

	// The next fields belong to an import from Redis. Records then counts its keys.
	Position redis.Position `json:"position,omitzero"`
	Unfit    int64          `json:"unfit,omitempty"`
	Changing int64          `json:"changing,omitempty"`
}

// load continues where an earlier run has stopped. If the file, the options or the cluster have changed since, the import
// starts at the first record: storing a value twice does no harm.
func (p *progressFile) load(ctx context.Context, t *Target, notify func(string)) error {
	if p.path == "" {
		return nil
	}
	cluster, err := t.cluster(ctx)
	if err != nil {
		return err
	}
	p.Cluster, p.MaxValue = cluster.ClusterID, cluster.MaxValueBytes
	text, err := os.ReadFile(p.path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	p.exists = true
	var old progressFile
	if err := json.Unmarshal(text, &old); err != nil {
		return fmt.Errorf("%s is not what an import has left (%w): remove it to import all records", p.path, err)
	}
	switch {
	case old.Size != p.Size || !old.Modified.Equal(p.Modified) || old.Options != p.Options:
	case old.MaxValue != p.MaxValue && old.MaxValue != 0: // earlier releases did not record it
	case p.Cluster == "" || old.Cluster != p.Cluster:
		notify("importing all records, because " + p.path + " is not of this cluster")
	default:
		p.Records, p.Position, p.Unfit, p.Changing = old.Records, old.Position, old.Unfit, old.Changing
		notify(fmt.Sprintf("continuing after %d records, as %s says", p.Records, p.path))
	}
	return nil
}

// maybeSave saves at most once a second. If there is no place for the file, the import continues without it.
func (p *progressFile) maybeSave(notify func(string)) {
	if time.Since(p.lastSave) <= time.Second {
		return
	}
	if err := p.save(); err != nil {
		notify(fmt.Sprintf("after an interruption, the import starts at the first record: %v", err))
		p.path = ""
	}
}

// saveAfterError saves the progress after an error, and returns that error.
func (p *progressFile) saveAfterError(err error) error {
	if serr := p.save(); serr != nil {
		return fmt.Errorf("%w (the next run starts at the first record: %w)", err, serr)
	}
	return err
}

func (p *progressFile) save() error {
	if p.path == "" || p.Records == 0 || p.Cluster == "" {
		return nil
	}
	p.lastSave = time.Now()
	text, err := json.Marshal(p)
	if err == nil {
		err = durable.WriteFile(p.path, text, 0o600)
	}
	p.exists = p.exists || err == nil
	return err
}

// remove removes the file after a complete import. On a read-only disk, removing fails even if there is no file.
func (p *progressFile) remove() error {
	if !p.exists {
		return nil
	}
	if err := os.Remove(p.path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}
