package store

import (
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

func (d *diskStore) Walk(p ring.PartitionID, from []byte, visit func(key []byte, v *Value) bool) error {
	if err := d.rlockIfOpen(); err != nil {
		return err
	}
	defer d.closeMu.RUnlock()
	view, prefix, err := d.partitionView(p)
	if err != nil {
		return err
	}
	if err := firstError(view.checkNotExcised(walkView(view, prefix, from, visit)), diskio.WrapPebbleError(view.Close())); err != nil {
		return d.handleReadError(fmt.Errorf("partition %d: %w", p, err))
	}
	return nil
}

func walkView(view *view, prefix, from []byte, visit func(key []byte, v *Value) bool) (err error) {
	iter, err := view.NewIter(&pebble.IterOptions{LowerBound: slices.Concat(prefix, from), UpperBound: prefixEnd(prefix)})
	if err != nil {
		return diskio.WrapPebbleError(err)
	}
	defer func() { err = firstError(err, diskio.WrapPebbleError(iter.Close())) }()
	var v Value
	var separated []byte
	var ahead valuePrefetcher
	for valid := iter.First(); valid; valid = iter.Next() {
		b, err := iter.ValueAndErr()
		if err != nil {
			return diskio.WrapPebbleError(err)
		}
		v = Value{}
		at, err := decodeRecord(iter.Key(), b, &v)
		if err == nil && at.separated() {
			if err := ahead.prefetch(view.files, iter); err != nil {
				return err
			}
			separated, err = ahead.appendValue(separated[:0], at)
			v.Value = separated
		}
		if err != nil {
			return err
		}
		if !visit(iter.Key()[len(prefix):], &v) {
			break
		}
	}
	return diskio.WrapPebbleError(iter.Error())
}
