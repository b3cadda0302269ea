package entry_test

import (
	"encoding/binary"
	"hash/crc32"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
)

// withChecksum replaces the last four bytes of b with the correct checksum, so that fuzzing gets past the checksum
// test.
func withChecksum(b []byte) []byte {
	if len(b) < 4 {
		return b
	}
	out := append([]byte(nil), b...)
	body := out[:len(out)-4]
	binary.LittleEndian.PutUint32(out[len(body):], crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli)))
	return out
}

// FuzzDecode passes arbitrary bytes to Decode. Decode must not panic, and must accept only bytes that Encode would
// write.
func FuzzDecode(f *testing.F) {
	for _, e := range entriesOfARun() {
		f.Add(entry.Encode(nil, &e))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, b := range [][]byte{b, withChecksum(b)} {
			var e entry.Entry
			if err := entry.Decode(b, &e); err != nil {
				require.ErrorIs(t, err, entry.ErrMalformed)
				continue
			}
			require.Equal(t, b, entry.Encode(nil, &e))
		}
	})
}

// FuzzDecodeConfiguration is FuzzDecode for configurations.
func FuzzDecodeConfiguration(f *testing.F) {
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, b := range [][]byte{b, withChecksum(b)} {
			p, err := entry.DecodeConfiguration(b)
			if err != nil {
				require.ErrorIs(t, err, entry.ErrMalformed)
				continue
			}
			require.Equal(t, b, entry.EncodeConfiguration(p))
		}
	})
}

// FuzzDecodeAttributes is FuzzDecode for attributes in the form of the applied data.
func FuzzDecodeAttributes(f *testing.F) {
	f.Fuzz(func(t *testing.T, b []byte) {
		var a entry.Attributes
		expiry := entry.PeekExpiry(b)
		rest, err := entry.DecodeAttributes(b, &a)
		if err != nil {
			require.ErrorIs(t, err, entry.ErrMalformed)
			return
		}
		require.Equal(t, a.ExpiresMillis, expiry)
		require.Equal(t, b, append(entry.AppendAttributes(nil, &a), rest...))
	})
}

// FuzzDecodeFlip is FuzzDecode for flips. An empty flip is valid, because older versions wrote it.
func FuzzDecodeFlip(f *testing.F) {
	f.Add([]byte(nil))
	f.Add(entry.EncodeFlip(7 << 16))
	f.Fuzz(func(t *testing.T, b []byte) {
		hybridTime, err := entry.DecodeFlip(b)
		switch {
		case err != nil:
			require.ErrorIs(t, err, entry.ErrMalformed)
		case len(b) == 0:
			require.Zero(t, hybridTime)
		default:
			require.Equal(t, b, entry.EncodeFlip(hybridTime))
		}
	})
}
