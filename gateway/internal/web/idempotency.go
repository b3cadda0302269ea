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
// mutation under both. The hash covers the method, the conditions and what rest adds. It leaves out the key in the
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
	m.options = append(m.options, client.IdempotencyKey(lines[0], h.hash.Sum(nil)))
}

// fingerprint is a hash over several parts, written so that no part can run into the next.
type fingerprint struct{ hash hash.Hash }

func (h *fingerprint) writeInt(n int64) {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], uint64(n))
	h.hash.Write(b[:]) // writing to a hash never fails
}

func (h *fingerprint) writeBytes(b []byte) {
	h.writeInt(int64(len(b)))
	h.hash.Write(b)
}

func (h *fingerprint) writeString(s string) { h.writeBytes([]byte(s)) }

func (h *fingerprint) writeBool(set bool) {
	if set {
		h.writeInt(1)
	} else {
		h.writeInt(0)
	}
}

func (h *fingerprint) writeVersions(versions []uint64) {
	h.writeInt(int64(len(versions)))
	for _, v := range versions {
		h.writeInt(int64(v))
	}
}

func (h *fingerprint) writeCondition(c *client.Condition) {
	h.writeBool(c.IfExists)
	h.writeBool(c.IfAbsent)
	h.writeVersions(c.IfVersions)
	h.writeVersions(c.IfNotVersions)
}

func (h *fingerprint) writeAttributes(a *client.Attributes) {
	h.writeString(a.ContentType)
	h.writeString(a.ContentEncoding)
	h.writeInt(int64(len(a.Metadata)))
	for _, name := range slices.Sorted(maps.Keys(a.Metadata)) {
		h.writeString(name)
		h.writeString(a.Metadata[name])
	}
}
