package web

import (
	"math"
	"strconv"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/jsonout"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

const (
	// maxEventIDBytes is the longest position that a browser can send back: proxies allow 8 KB for a header.
	maxEventIDBytes = 7 << 10
	// The encoder remembers small changes, in about 4 MB at most.
	changeCacheSize = 1024
	maxEncodedBytes = 1 << 10
)

// changeEncoder encodes a change once for all watchers that send it at about the same time.
type changeEncoder struct {
	sseCache, ndjsonCache [changeCacheSize]atomic.Pointer[encodedChange]
}

type encodedChange struct {
	change *client.Change
	text   string
}

func (e *changeEncoder) append(text []byte, c *client.Change, lines bool) []byte {
	if c.Key == nil {
		return appendPosition(text, c, lines)
	}
	slots := &e.sseCache
	if lines {
		slots = &e.ndjsonCache
	}
	slot := &slots[(xxhash.Sum64(c.Key)+c.Version+uint64(len(c.Value)))%changeCacheSize]
	if known := slot.Load(); known != nil && known.change == c {
		return append(text, known.text...)
	}
	begin := len(text)
	inline := jsonout.Text{JSON: text, MaxInlineBytes: math.MaxInt}
	appendChange(&inline, c, lines)
	if text = inline.JSON; len(text)-begin <= maxEncodedBytes {
		slot.Store(&encodedChange{c, string(text[begin:])})
	}
	return text
}

// appendChange appends a put or a delete. Both formats have the same JSON: that of a listing, with the event in front.
func appendChange(to *jsonout.Text, c *client.Change, lines bool) {
	text := to.JSON
	if !lines {
		text = append(append(append(text, "event: "...), c.Kind.String()...), "\ndata: "...)
	}
	text = append(append(append(text, `{"event":"`...), c.Kind.String()...), '"')
	if c.Expired {
		text = append(text, `,"expired":true`...)
	}
	to.JSON = text
	appendKey(to, &c.Item, c.Value != nil, 2*len(c.Value)+maxEncodedBytes)
	to.JSON[len(text)] = ',' // replaces the brace
	if !lines {
		to.JSON = append(to.JSON, '\n')
	}
}

// appendPosition appends an event without a key. A server-sent event always has data, because libraries ignore the ID of
// one without.
func appendPosition(text []byte, c *client.Change, lines bool) []byte {
	name, at := c.Kind.String(), c.Position
	if !lines {
		text = append(text, "event: "+name+"\ndata: "...)
	}
	text = append(text, `{"event":"`+name+`"`...)
	if c.Stall != nil {
		text = strconv.AppendInt(append(text, `,"partitions":`...), int64(len(c.Stall.Partitions)), 10)
		if c.Stall.Reason != "" {
			text = appendMinimallyEscaped(append(text, `,"reason":`...), []byte(c.Stall.Reason))
		}
	}
	if lines {
		return append(append(append(text, `,"position":"`...), at...), "\"}\n"...)
	}
	if len(at) > maxEventIDBytes {
		at = client.NoPosition
	}
	return append(append(append(text, "}\nid: "...), at...), "\n\n"...)
}

func appendWatchError(text []byte, e *kverr.Error, lines bool) []byte {
	line := encodeLine(struct {
		Event string `json:"event"`
		streamError
	}{api.ChangeError, newStreamError(e, e.Error())})
	if lines {
		return append(text, line...)
	}
	return append(append(append(text, "event: error\ndata: "...), line...), '\n')
}
