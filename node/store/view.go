package store

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/tablerepair"
	"github.com/kringdb/kring/ring"
)

// view returns a view of all data that is applied to a partition, and the prefix of its keys.
func (d *disk) view(id ring.PartitionID) (*view, []byte, error) {
	defer d.resumeApplies()
	if err := d.holdApplies(id); err != nil {
		return nil, nil, err
	}
	prefix := appendPrefix(nil, spaceData, id, d.generation(id))
	return d.newView(), prefix, nil
}

// view is a Pebble snapshot that also keeps the value files of its records. It must be closed soon, because it keeps deleted data on
// the disk.
type view struct {
	*pebble.Snapshot
	files  *valueFiles
	number uint64

	excisions *tablerepair.Excisions
	excised   uint64 // their count when the view began
}

// newView returns a view. applying must be held, so that no excision is in progress.
func (d *disk) newView() *view {
	number := d.files.beginView()
	return &view{Snapshot: d.db.NewSnapshot(), files: &d.files, number: number, excisions: &d.excisions, excised: d.excisions.Count()}
}

func (v *view) Close() error {
	v.files.endView(v.number)
	return v.Snapshot.Close()
}

// valueOf returns the value of a decoded record in memory of its own. A view of the files must be open.
func (f *found) valueOf(files *valueFiles) ([]byte, error) {
	if f.at.separated() {
		return files.appendValue(nil, f.at)
	}
	return cloneBytes(f.Value.Value), nil
}

// get reads the state of k, with its value if that has up to most bytes.
func (v *view) get(dataKey []byte, k *ScannedKey, most int) error {
	b, closer, err := v.Get(dataKey)
	if err != nil {
		return diskio.DataError(err)
	}
	var f found
	if err = f.decode(dataKey, b); err == nil {
		k.Value, k.Size = f.Value, f.length
		k.Value.Value = nil
		if f.length <= most {
			k.Value.Value, err = f.valueOf(v.files)
		}
	}
	return firstError(err, diskio.DataError(closer.Close()))
}

var errViewOutdated = confined(errors.New("store: a repair has replaced a table during the read"))

// check returns err, which is the result of reading v, unless an excision may have made that result wrong.
func (v *view) check(err error) error {
	if v.excisions.Count() != v.excised {
		return errViewOutdated
	}
	return err
}
