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

// identify adds the request's Idempotency-Key, if there is one, and a hash of the request. The cluster remembers the
// mutation under both. The hash covers the method, the conditions and what rest adds. It leaves out the key in the
// path, because the Go client keeps the Idempotency-Keys of different keys apart.
func (m *mutation) identify(r *http.Request, rest func(*fingerprint)) {
	lines := r.Header["Idempotency-Key"]
	if len(lines) == 0 {
		return
	}
	h := &fingerprint{hash: sha256.New()}
	h.text(r.Method)
	h.condition(&m.conditions)
	rest(h)
	m.options = append(m.options, client.IdempotencyKey(lines[0], h.hash.Sum(nil)))
}

// fingerprint is a hash over several parts, written so that no part can run into the next.
type fingerprint struct{ hash hash.Hash }

func (h *fingerprint) number(n int64) {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], uint64(n))
	h.hash.Write(b[:]) // writing to a hash never fails
}

func (h *fingerprint) bytes(b []byte) {
	h.number(int64(len(b)))
	h.hash.Write(b)
}

func (h *fingerprint) text(s string) { h.bytes([]byte(s)) }

func (h *fingerprint) flag(set bool) {
	if set {
		h.number(1)
	} else {
		h.number(0)
	}
}

func (h *fingerprint) versions(versions []uint64) {
	h.number(int64(len(versions)))
	for _, v := range versions {
		h.number(int64(v))
	}
}

func (h *fingerprint) condition(c *client.Condition) {
	h.flag(c.IfExists)
	h.flag(c.IfAbsent)
	h.versions(c.IfVersions)
	h.versions(c.IfNotVersions)
}

func (h *fingerprint) attributes(a *client.Attributes) {
	h.text(a.ContentType)
	h.text(a.ContentEncoding)
	h.number(int64(len(a.Metadata)))
	for _, name := range slices.Sorted(maps.Keys(a.Metadata)) {
		h.text(name)
		h.text(a.Metadata[name])
	}
}
