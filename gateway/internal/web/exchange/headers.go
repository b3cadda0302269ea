package exchange

import (
	"net/http"
	"strconv"
	"time"

	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

var (
	headerValueClose   = []string{"close"}
	headerValueNoCache = []string{"no-cache"}
	headerValueTrue    = []string{"true"}
)

type headerField struct {
	name string
	end  int // end offset of the value in Exchange.headerValues
}

// endHeaderField turns the text that was appended to x.headerValues since the last call into the value of a header.
func (x *Exchange) endHeaderField(name string) {
	x.headerFields = append(x.headerFields, headerField{name, len(x.headerValues)})
}

// applyHeaderFields puts the fields into the header.
func (x *Exchange) applyHeaderFields(header http.Header) {
	text, values, from := string(x.headerValues), make([]string, len(x.headerFields)), 0
	for i, f := range x.headerFields {
		values[i] = text[from:f.end]
		header[f.name] = values[i : i+1 : i+1]
		from = f.end
	}
}

// SetETag adds the version as a strong entity tag.
func (x *Exchange) SetETag(version uint64) {
	x.headerValues = append(x.headerValues, '"')
	x.headerValues = strconv.AppendUint(x.headerValues, version, 10)
	x.headerValues = append(x.headerValues, '"')
	if x.Conn != nil {
		x.endHeaderField("ETag") // scripts search for the spelling of RFC 9110
	} else {
		x.endHeaderField("Etag") // Header().Get of a mounted handler finds only the canonical name
	}
}

// SetIntHeader adds a field with a number. The name must be canonical.
func (x *Exchange) SetIntHeader(name string, n int64) {
	x.headerValues = strconv.AppendInt(x.headerValues, n, 10)
	x.endHeaderField(name)
}

// SetSecondsHeader adds a field with a duration. It rounds up to whole seconds, at least one.
func (x *Exchange) SetSecondsHeader(name string, d time.Duration) {
	x.SetIntHeader(name, max(1, int64((d+time.Second-1)/time.Second)))
}

// SetEpoch adds the epoch of a partition.
func (x *Exchange) SetEpoch(e ring.Epoch) {
	x.headerValues = appendEpoch(x.headerValues, e)
	x.endHeaderField("Kring-Epoch")
}

// NoCache makes caches ask again before each use of the answer.
func (x *Exchange) NoCache() { x.Header()["Cache-Control"] = headerValueNoCache }

// CloseAfterAnswer ends the connection after the answer.
func (x *Exchange) CloseAfterAnswer() { x.Header()["Connection"] = headerValueClose }

// SetServedBy adds the node and the epoch that served the key, if a node answered. Errors from nodes have both too.
func (x *Exchange) SetServedBy(r *client.Result) {
	if r.Replayed {
		x.Header()["Idempotency-Replayed"] = headerValueTrue
	}
	if r.Epoch != 0 {
		x.SetEpoch(r.Epoch)
	}
	if r.Node != "" {
		x.headerValues = append(x.headerValues, r.Node...)
		x.endHeaderField("Kring-Node")
	}
}

// appendEpoch appends the same text as Epoch.String, at a lower cost.
func appendEpoch(b []byte, e ring.Epoch) []byte {
	if restores := e.Restores(); restores != 0 {
		b = strconv.AppendUint(b, uint64(restores), 10)
		b = append(b, '.')
	}
	return strconv.AppendUint(b, e.Number(), 10)
}

// appendMillis appends d in milliseconds with three decimals.
func appendMillis(b []byte, d time.Duration) []byte {
	micros := max(d.Microseconds(), 0)
	b = strconv.AppendInt(b, micros/1000, 10)
	rest := micros % 1000
	return append(b, '.', byte('0'+rest/100), byte('0'+rest/10%10), byte('0'+rest%10))
}
