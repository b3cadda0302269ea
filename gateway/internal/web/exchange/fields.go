package exchange

import (
	"net/http"
	"strconv"
	"time"

	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

var (
	valuesClose   = []string{"close"}
	valuesNoCache = []string{"no-cache"}
	valuesTrue    = []string{"true"}
)

type field struct {
	name string
	end  int // of the value in Exchange.text
}

// field turns the text that was appended to x.text since the last call into the value of a header.
func (x *Exchange) field(name string) { x.fields = append(x.fields, field{name, len(x.text)}) }

// setFields puts the fields into the header.
func (x *Exchange) setFields(header http.Header) {
	text, values, from := string(x.text), make([]string, len(x.fields)), 0
	for i, f := range x.fields {
		values[i] = text[from:f.end]
		header[f.name] = values[i : i+1 : i+1]
		from = f.end
	}
}

// SetETag adds the version as a strong entity tag.
func (x *Exchange) SetETag(version uint64) {
	x.text = append(x.text, '"')
	x.text = strconv.AppendUint(x.text, version, 10)
	x.text = append(x.text, '"')
	if x.Conn != nil {
		x.field("ETag") // scripts search for the spelling of RFC 9110
	} else {
		x.field("Etag") // Header().Get of a mounted handler finds only the canonical name
	}
}

// SetNumber adds a field with a number. The name must be canonical.
func (x *Exchange) SetNumber(name string, n int64) {
	x.text = strconv.AppendInt(x.text, n, 10)
	x.field(name)
}

// SetSeconds adds a field with a duration. It rounds up to whole seconds, at least one.
func (x *Exchange) SetSeconds(name string, d time.Duration) {
	x.SetNumber(name, max(1, int64((d+time.Second-1)/time.Second)))
}

// SetEpoch adds the epoch of a partition.
func (x *Exchange) SetEpoch(e ring.Epoch) {
	x.text = appendEpoch(x.text, e)
	x.field("Kring-Epoch")
}

// NoCache makes caches ask again before each use of the answer.
func (x *Exchange) NoCache() { x.Header()["Cache-Control"] = valuesNoCache }

// CloseAfter ends the connection after the answer.
func (x *Exchange) CloseAfter() { x.Header()["Connection"] = valuesClose }

// SetOrigin adds the node and the epoch that served the key, if a node answered. Errors from nodes have both too.
func (x *Exchange) SetOrigin(r *client.Result) {
	if r.Replayed {
		x.Header()["Idempotency-Replayed"] = valuesTrue
	}
	if r.Epoch != 0 {
		x.SetEpoch(r.Epoch)
	}
	if r.Node != "" {
		x.text = append(x.text, r.Node...)
		x.field("Kring-Node")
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
