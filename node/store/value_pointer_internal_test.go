package store

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
)

// FuzzRecord decodes arbitrary records with a correct checksum. An accepted pointer must encode to the same bytes.
func FuzzRecord(f *testing.F) {
	key := appendDataKey(nil, 3, 1, []byte("key"))
	e := &entry.Entry{Seq: 7, Attributes: entry.Attributes{ContentType: "text/plain"}}
	seed := appendPointer(appendRecordHeader(nil, e), 0, key, newValuePointer([]byte("value"), 12, 100))
	f.Add(seed[:len(seed)-crcBytes])
	f.Fuzz(func(t *testing.T, body []byte) {
		record := binary.LittleEndian.AppendUint32(bytes.Clone(body), valueChecksum(key, body))
		at, err := decodeRecord(key, record, new(Value))
		if err != nil {
			require.ErrorIs(t, err, ErrCorrupt)
		} else if at.separated() {
			require.Equal(t, record, appendPointer(bytes.Clone(recordHeaderOf(record)), 0, key, at))
		}
	})
}

func FuzzSizes(f *testing.F) {
	f.Add(make([]byte, sizeEntryBytes))
	f.Fuzz(func(t *testing.T, body []byte) {
		var s valueSizes
		s.init()
		err := s.decode(binary.LittleEndian.AppendUint32(bytes.Clone(body), valueChecksum(sizesKey, body)))
		require.Equal(t, len(body)%sizeEntryBytes == 0, err == nil)
	})
}
