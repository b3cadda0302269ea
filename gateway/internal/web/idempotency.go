package web

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"maps"
	"net/http"
	"slices"

	"github.com/kringdb/kring/ring/client"
)

// addIdempotencyKey adds the request's Idempotency-Key, if there is one, and a hash of the request. The cluster remembers the
// mutation under both. The hash covers the method, the options and what rest adds. It leaves out the key in the
// path, because the Go client keeps the Idempotency-Keys of different keys apart.
func (m *mutation) addIdempotencyKey(r *http.Request, rest func(*fingerprint)) {
	lines := r.Header["Idempotency-Key"]
	if len(lines) == 0 {
		return
	}
	h := &fingerprint{hash: sha256.New()}
	h.writeString(r.Method)
	h.writeCondition(&m.conditions)
	rest(h)
	if m.returnsValue || !m.expires.IsZero() { // without them, the hash must equal that of older gateways
		h.writeBool(m.returnsValue)
		h.writeInt(m.expires.UnixMilli())
	}
	m.options = append(m.options, client.IdempotencyKey(lines[0], h.hash.Sum(nil)))
}

// fingerprint is a hash over several parts, written so that no part can run into the next.
type fingerprint struct{ hash hash.Hash }

func (f *fingerprint) writeInt(n int64) {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], uint64(n))
	f.hash.Write(b[:]) // writing to a hash never fails
}

func (f *fingerprint) writeBytes(b []byte) {
	f.writeInt(int64(len(b)))
	f.hash.Write(b)
}

func (f *fingerprint) writeString(s string) { f.writeBytes([]byte(s)) }

func (f *fingerprint) writeBool(set bool) {
	if set {
		f.writeInt(1)
	} else {
		f.writeInt(0)
	}
}

func (f *fingerprint) writeVersions(versions []uint64) {
	f.writeInt(int64(len(versions)))
	for _, v := range versions {
		f.writeInt(int64(v))
	}
}

func (f *fingerprint) writeCondition(c *client.Condition) {
	f.writeBool(c.IfExists)
	f.writeBool(c.IfAbsent)
	f.writeVersions(c.IfVersions)
	f.writeVersions(c.IfNotVersions)
}

func (f *fingerprint) writeAttributes(a *client.Attributes) {
	f.writeString(a.ContentType)
	f.writeString(a.ContentEncoding)
	f.writeInt(int64(len(a.Metadata)))
	for _, name := range slices.Sorted(maps.Keys(a.Metadata)) {
		f.writeString(name)
		f.writeString(a.Metadata[name])
	}
}
