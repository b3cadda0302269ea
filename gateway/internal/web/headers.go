package web

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// Clients send headers that their operation does not use: the defaults of a session, or those of an earlier answer. Such a header is
// refused only if the operation would give another result than the header asks for. This file has that rule for each header.

// checkTTLHeader refuses a write whose Kring-TTL asks for another expiry than ttl. 0 is no expiry. An answer rounds the header up to
// whole seconds.
func checkTTLHeader(h http.Header, ttl time.Duration) error {
	for _, text := range h["Kring-Ttl"] {
		asked, ok := exchange.ParseTTL(text)
		switch {
		case text == "":
		case ttl == 0 && (text == "0" || strings.EqualFold(text, api.NoTTL)):
		case ttl > 0 && ok && (asked-ttl).Abs() < time.Second:
		default:
			return kverr.New(kverr.BadRequest, "Kring-TTL is a header of answers: give the same time as ttl= in the query, or as ttl in the line of a batch")
		}
	}
	return nil
}

// checkContentRange refuses a write or a delete whose Content-Range names only a part of the value. size is that of the body; -1: not known.
func checkContentRange(h http.Header, size int64) error {
	for _, text := range h["Content-Range"] {
		var last, total int64
		_, err := fmt.Sscanf(text, "bytes 0-%d/%d", &last, &total)
		if whole := text == "bytes */0" || err == nil && last == total-1; text != "" && (!whole || size >= 0 && size != total) {
			return kverr.New(kverr.BadRequest, "Content-Range: a value is written whole or not at all")
		}
	}
	return nil
}

// checkConditionHeaders refuses a write whose If-Match or If-None-Match could fail where its own condition holds.
func checkConditionHeaders(h http.Header, own *client.Condition) error {
	conditions, err := exchange.ParseConditions(h)
	if err != nil {
		return err
	}
	asked, _ := conditions.ForMutation()
	versions := own.IfVersions
	switch named := len(versions) > 0; {
	case asked.IfExists && !own.IfExists && !named,
		asked.IfAbsent && !own.IfAbsent,
		len(asked.IfVersions) > 0 && (!named || !slices.Contains(asked.IfVersions, versions[0])),
		len(asked.IfNotVersions) > 0 && !own.IfAbsent && (!named || slices.Contains(asked.IfNotVersions, versions[0])):
		return kverr.New(kverr.BadRequest, "If-Match and If-None-Match have no effect here: leave them out; in a batch, give each line its if_version")
	}
	return nil
}

// checkHeaders refuses a line that would not do what the headers of its batch ask for. A line that only reads always passes.
func (op *lineOp) checkHeaders(r *http.Request) error {
	kind := opSet(1) << op.kind
	if kind&(onPut|onIncr|onTouch) != 0 {
		if err := checkTTLHeader(r.Header, op.ttl); err != nil {
			return err
		}
	}
	if kind&(onPut|onDelete) != 0 {
		if err := checkContentRange(r.Header, r.ContentLength); err != nil {
			return err
		}
	}
	if kind&(onGet|onCheck) != 0 {
		return nil
	}
	return checkConditionHeaders(r.Header, &op.condition)
}

// withHeaderMeta returns the metadata of a put in a batch. As in a PUT, the value gets each Kring-Meta-* of the request. A name in
// the line replaces that of a header.
func withHeaderMeta(h http.Header, line map[string]string) (map[string]string, error) {
	meta, err := parseMeta(h)
	if meta == nil {
		return line, err
	}
	maps.Copy(meta, line)
	return meta, nil
}
