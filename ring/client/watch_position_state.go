package client

import (
	"encoding/base64"
	"encoding/binary"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/kringdb/kring/ring"
)

// A position within the present state is a plain position, a dot, and in base64url:
//
//	1 if all keys are listed, otherwise 0; the last listed key; checksum of the plain position and these, 8 bytes
const stateSeparator = "."

// Partial reports whether p lies within the present state: the watch has not sent ChangeSynced yet.
func (p Position) Partial() bool {
	return p == NoPosition || strings.Contains(string(p), stateSeparator)
}

// withStateCursor adds the progress of a listing to a plain position. page is nil if the state is complete.
func (p Position) withStateCursor(page *stateCursor) Position {
	if page == nil {
		return p
	}
	b := []byte{1}
	if !page.complete {
		b = append([]byte{0}, page.lastKey...)
	}
	b = binary.LittleEndian.AppendUint64(b, xxhash.Sum64String(string(p)+string(b)))
	return p + stateSeparator + Position(base64.RawURLEncoding.EncodeToString(b))
}

// split reverses withStateCursor. If the second part is damaged, it returns NoPosition.
func (p Position) split() (Position, *stateCursor) {
	plain, rest, found := strings.Cut(string(p), stateSeparator)
	if !found {
		return p, nil
	}
	b, err := base64.RawURLEncoding.DecodeString(rest)
	end := len(b) - checksumBytes
	if err != nil || end < 1 {
		return NoPosition, nil
	}
	page := &stateCursor{complete: b[0] == 1}
	if end > 1 {
		page.lastKey = b[1:end]
	}
	if Position(plain).withStateCursor(page) != p {
		return NoPosition, nil
	}
	return Position(plain), page
}

// After returns the position of a watch of r that has received p, and then exactly these changes. Only their keys and
// versions matter. They must not end within a transaction. partitions is the cluster's number of partitions. If p is
// damaged, After returns NoPosition.
//
// It is for programs that stop between two positions, and must not see a change again.
func (p Position) After(r Range, partitions int, changes []Item) Position {
	plain, page := p.split()
	b, err := base64.RawURLEncoding.DecodeString(string(plain))
	end := len(b) - checksumBytes
	if err != nil || end < 0 || partitions < 1 {
		return NoPosition
	}
	s := newWatch(r, partitions).scope
	s.historyID = s.checksum(b[:end]) ^ binary.LittleEndian.Uint64(b[end:]) // a wrong one stays wrong in the result
	seqs := s.decode(plain)
	if seqs == nil {
		return NoPosition
	}
	for i := range changes {
		c := &changes[i]
		seq := &seqs[ring.PartitionOf(c.Key, uint32(len(seqs)))]
		if c.Version > *seq {
			*seq = c.Version
		} else if page.notYetListed(c.Key) {
			page.lastKey = c.Key
		}
	}
	return s.encode(seqs).withStateCursor(page)
}
