package httpconn

import (
	"bytes"
	"errors"
	"sync/atomic"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/admission"
)

const (
	// freeHeaderFields is how many fields fit into the memory that each connection may use.
	freeHeaderFields = 256
	// headerFieldBytes is the memory that net/http needs for a field, besides its text.
	headerFieldBytes = 192
)

var errHeaderRefused = errors.New("the gateway has no memory for this header")

// headerCharge counts the memory of a header with many fields, which can be twenty times its size. The fields are
// charged as they arrive, because no handler runs before the last. Only the goroutine that serves the connection may
// call the methods.
type headerCharge struct {
	fields  int
	bytes   int // taken from Core.BodyMemory
	caller  admission.Caller
	refused atomic.Bool
}

// add charges the fields in the next part of a request's header, and reports whether they fit.
func (h *headerCharge) add(c *Conn, part []byte) bool {
	part, _, _ = bytes.Cut(part, []byte("\r\n\r\n"))
	h.fields += bytes.Count(part, []byte("\n"))
	more := (h.fields-freeHeaderFields)*headerFieldBytes - h.bytes
	if more <= 0 {
		return true
	}
	h.caller.Client = core.ClientName("", c.RemoteAddr().String())
	if !c.server.core.BodyMemory.TryCharge(h.caller, more) {
		h.refused.Store(true)
		return false
	}
	h.bytes += more
	return true
}

// release follows the end of a request.
func (h *headerCharge) release(c *Conn) {
	if h.bytes > 0 {
		c.server.core.BodyMemory.Charge(h.caller, -h.bytes)
	}
	h.fields, h.bytes = 0, 0
}
