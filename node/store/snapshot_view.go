package store

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/tablerepair"
	"github.com/kringdb/kring/ring"
)

// partitionView returns a view of all data that is applied to a partition, and the prefix of its keys.
func (d *diskStore) partitionView(id ring.PartitionID) (*view, []byte, error) {
	defer d.resumeApplies()
	if err := d.pauseAppliesAndFlush(id); err != nil {
		return nil, nil, err
	}
	prefix := appendPrefix(nil, keySpaceData, id, d.generation(id))
	return d.newView(), prefix, nil
}

// view is a Pebble snapshot that also keeps the value files of its records. It must be closed soon, because it keeps deleted data on
// the disk.
type view struct {
	*pebble.Snapshot
	files  *valueFiles
	number uint64

	excisions       *tablerepair.Excisions
	excisionsAtOpen uint64 // the number of excisions when the view began
}

// newView returns a view. applyMu must be held, so that no excision is in progress.
func (d *diskStore) newView() *view {
	number := d.valueFiles.beginView()
	return &view{Snapshot: d.db.NewSnapshot(), files: &d.valueFiles, number: number, excisions: &d.excisions, excisionsAtOpen: d.excisions.Count()}
}

func (v *view) Close() error {
	v.files.endView(v.number)
	return v.Snapshot.Close()
}

// readValue returns the value of a decoded record in memory of its own. A view of the files must be open.
func (r *decodedRecord) readValue(files *valueFiles) ([]byte, error) {
	if r.ptr.separated() {
		return files.appendValue(nil, r.ptr)
	}
	return cloneBytes(r.Value.Value), nil
}

// get reads the state of k, with its value if that has up to maxBytes.
func (v *view) get(dataKey []byte, k *ScannedKey, maxBytes int) error {
	b, closer, err := v.Get(dataKey)
	if err != nil {
		return diskio.WrapPebbleError(err)
	}
	var f decodedRecord
	if err = f.decode(dataKey, b); err == nil {
		k.Value, k.Size = f.Value, f.valueLen
		k.Value.Value = nil
		if f.valueLen <= maxBytes {
			k.Value.Value, err = f.readValue(v.files)
		}
	}
	return firstError(err, diskio.WrapPebbleError(closer.Close()))
}

var errViewOutdated = newLocalDamageError(errors.New("store: a repair has replaced a table during the read"))

// checkNotExcised returns err, which is the result of reading v, unless an excision may have made that result wrong.
func (v *view) checkNotExcised(err error) error {
	if v.excisions.Count() != v.excisionsAtOpen {
		return errViewOutdated
	}
	return err
}
