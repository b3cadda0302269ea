package web

import (
	"bytes"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/problem"
	"github.com/kringdb/kring/ring/client"
)

// span is part of a value: n bytes from start.
type span struct{ start, n int64 }

// parseRange parses a Range header for a value of size bytes. ok is false if the header is malformed or its unit is not
// bytes: RFC 9110 says to ignore such a header. Spans past the end of the value are dropped. If ok is true without any
// spans, no range can be satisfied.
func parseRange(s string, size int64) (spans []span, ok bool) {
	list, isBytes := strings.CutPrefix(s, "bytes=")
	if !isBytes {
		return nil, false
	}
	count := 0
	for part := range strings.SplitSeq(list, ",") {
		part = strings.Trim(part, " \t")
		if part == "" {
			continue
		}
		count++
		first, last, dash := strings.Cut(part, "-")
		if !dash {
			return nil, false
		}
		p, valid := parseSpan(first, last, size)
		if !valid {
			return nil, false
		}
		if p.n > 0 {
			spans = append(spans, p)
		}
	}
	return spans, count > 0
}

func parseSpan(first, last string, size int64) (span, bool) {
	if first == "" { // the last n bytes
		n, ok := parsePosition(last)
		n = min(n, size)
		return span{size - n, n}, ok
	}
	start, ok := parsePosition(first)
	if !ok {
		return span{}, false
	}
	end := size - 1
	if last != "" {
		e, ok := parsePosition(last)
		if !ok || e < start {
			return span{}, false
		}
		end = min(e, end)
	}
	if start >= size {
		return span{}, true
	}
	return span{start, end - start + 1}, true
}

// parsePosition parses a number of digits only. If it exceeds int64, the result is the largest int64.
func parsePosition(s string) (int64, bool) {
	if s == "" || strings.Trim(s, "0123456789") != "" {
		return 0, false
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return 1<<63 - 1, true
	}
	return n, true
}

// rangeApplies evaluates If-Range: the range applies if the header is absent or has the strong tag of this version. A
// date never matches, because the gateway sends none.
func rangeApplies(h http.Header, version uint64) bool {
	lines := h["If-Range"]
	if len(lines) == 0 {
		return true
	}
	return len(lines) == 1 && lines[0] == `"`+strconv.FormatUint(version, 10)+`"`
}

// sendRange answers a GET with a Range header. The status is 206, 416, or 200 with the whole value if RFC 9110 says to
// ignore the range. An empty value is sent whole, because some clients request a range of everything that they fetch.
func sendRange(x *exchange.Exchange, r *http.Request, v *client.Value, asked string) error {
	size := int64(len(v.Value))
	spans, ok := parseRange(asked, size)
	switch {
	case !ok || size == 0 || !rangeApplies(r.Header, v.Version):
		x.Answer(http.StatusOK, v.Value)
	case len(spans) == 0:
		header := x.Header()
		delete(header, "Content-Encoding") // the error in the body is not encoded
		for name := range v.Attributes.Metadata {
			header.Del(metaPrefix + name)
		}
		header["Content-Range"] = []string{"bytes */" + strconv.FormatInt(size, 10)}
		return &problem.Refusal{
			Status: http.StatusRequestedRangeNotSatisfiable, Code: "range_not_satisfiable", Title: "Range not satisfiable",
			Detail: fmt.Sprintf("the value has %d bytes", size),
		}
	case len(spans) == 1:
		p := spans[0]
		x.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", p.start, p.start+p.n-1, size))
		x.Answer(http.StatusPartialContent, v.Value[p.start:p.start+p.n])
	case v.Attributes.ContentEncoding != "":
		// A client decodes the whole body, which several encoded parts with headers between them are not.
		x.Answer(http.StatusOK, v.Value)
	default:
		sendSpans(x, r, v)
	}
	return nil
}

// sendSpans sends several ranges with net/http, which supports multipart/byteranges. net/http answers 200 if the ranges
// together are larger than the value. It reads the entity tag from the header.
func sendSpans(x *exchange.Exchange, r *http.Request, v *client.Value) {
	x.Header()["Etag"] = []string{`"` + strconv.FormatUint(v.Version, 10) + `"`}
	http.ServeContent(x, r, "", time.Time{}, bytes.NewReader(v.Value))
}
