package web

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/folder"
	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// Bounds of a page. A stream has none: it holds one write at a time.
const (
	pageKeys      = 1000
	maxPageKeys   = 10_000
	maxPageBytes  = 8 << 20 // of keys and values
	listTimeout   = 10 * time.Second
	pageCopies    = 3                // a page is in memory as the answers of the nodes, as keys and as JSON
	streamWrites  = 32 << 10         // bytes that are sent at a time
	streamPatient = 10 * time.Second // for the client to receive one write
	listPatience  = 10 * time.Minute // the same for a listing, whose reader may store the keys or be a person
	ndjson        = "application/x-ndjson"
)

// listing is one request for keys.
type listing struct {
	client.Range
	page    int    // keys on a page
	scope   uint64 // hash of the range, so that a cursor of another listing is refused
	stream  bool
	summary bool // the last line of a stream says that it is complete
}

// listKeys serves GET of /v1/kv.
func (srv *Server) listKeys(x *exchange.Exchange, r *http.Request) error {
	q, timeout, err := x.TimedQuery("prefix", "prefix_base64", "start", "start_base64", "end", "end_base64",
		"reverse", "limit", "cursor", "values", "count", "summary", "timeout", "separator", "separator_base64")
	if err != nil {
		return err
	}
	l, err := parseListing(q, exchange.Accepts(r.Header, ndjson))
	if err != nil {
		return err
	}
	h, err := x.Rights()
	if err == nil {
		err = h.List(l.Prefix, l.Start, l.End)
	}
	if err != nil {
		return err
	}
	counts, err := q.Bool("count")
	if err != nil {
		return err
	}
	if l.stream && !counts {
		if r.Method == http.MethodHead {
			x.BeginStream(ndjson)
			return nil
		}
		return srv.streamKeys(x, l)
	}
	x.DefaultTimeout, timeout = listTimeout, cmp.Or(timeout, listTimeout)
	if !counts {
		return srv.sendPage(x, timeout, l)
	}
	ctx, cancel, err := x.EnterListing(timeout, core.ListingCost)
	if err != nil {
		return err
	}
	defer cancel()
	return srv.sendCount(ctx, x, l)
}

func parseListing(q exchange.Query, stream bool) (*listing, error) {
	l := &listing{page: pageKeys, stream: stream}
	hash := xxhash.New()
	for _, bound := range []struct {
		name string
		into *[]byte
	}{{"prefix", &l.Prefix}, {"start", &l.Start}, {"end", &l.End}} {
		var err error
		if *bound.into, _, err = q.Key(bound.name); err != nil {
			return nil, err
		}
		// The length keeps "a", "b" apart from "ab", "".
		_, _ = hash.WriteString(strconv.Itoa(len(*bound.into)) + " ") // a hash never fails
		_, _ = hash.Write(*bound.into)
	}
	var err error
	if l.Separator, _, err = q.Key("separator"); err != nil {
		return nil, err
	}
	_, _ = hash.Write(l.Separator)
	l.scope = hash.Sum64()
	if l.Reverse, err = q.Bool("reverse"); err != nil {
		return nil, err
	}
	if l.Values, err = q.Bool("values"); err != nil {
		return nil, err
	}
	if l.summary, err = q.Bool("summary"); err != nil {
		return nil, err
	}
	if text, ok := q.Lookup("limit"); ok {
		n, err := parse.Uint(text, 31)
		if err != nil || n == 0 || !stream && n > maxPageKeys {
			return nil, kverr.Newf(kverr.BadRequest,
				"limit must be a number from 1 to %d; more keys come on the next page, or all in a stream (Accept: %s)", maxPageKeys, ndjson)
		}
		l.page = int(n)
		if stream {
			l.Limit = int(n)
		}
	}
	if text, ok := q.Lookup("cursor"); ok && text != "" {
		return l, l.resume(text)
	}
	return l, nil
}

// A cursor holds the last key or folder of a page, and what it was a page of. It names no node and no partition, so it stays valid
// whatever happens to the cluster.
const cursorFormat = 1

func (l *listing) cursor(last []byte) string {
	direction := byte(0)
	if l.Reverse {
		direction = 1
	}
	b := binary.LittleEndian.AppendUint64([]byte{cursorFormat, direction}, l.scope)
	return exchange.EncodeBase64(append(b, last...))
}

// resume continues after the last key of the page before.
func (l *listing) resume(text string) error {
	b, err := exchange.DecodeBase64(text)
	if err != nil || len(b) < 11 || len(b) > 10+core.MaxKeyBytes || b[0] != cursorFormat || b[1] > 1 {
		return kverr.New(kverr.BadRequest, "cursor= is none: copy it from next in the page before")
	}
	last := b[10:]
	if l.cursor(last) != exchange.EncodeBase64(b) {
		same := "prefix=, start=, end= and reverse="
		if len(l.Separator) > 0 {
			same = "separator=, " + same
		}
		return kverr.Newf(kverr.BadRequest, "cursor= belongs to another listing: repeat %s of the page before", same)
	}
	if l.Reverse {
		l.End = last
	} else {
		l.Start = folder.Rule{Separator: l.Separator, PrefixBytes: len(l.Prefix)}.After(last)
	}
	return nil
}

// fillPage collects the keys of a page, and returns the cursor of the next one; empty: there is none. A page
// that runs out of time ends with the keys that it has.
func (srv *Server) fillPage(ctx context.Context, l *listing, page *pageText) (cursor string, err error) {
	// JSON can be six times as long as the values. Such a page would wait until no other client holds any memory.
	longest := max(int(srv.core.Answers.Limit())/2, maxPageBytes*3/2)
	var last []byte
	size, counted := 0, 0
	for item, err := range srv.keys.Scan(ctx, l.Range) {
		if err != nil && last != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return l.cursor(last), nil
		}
		if err != nil {
			return "", err
		}
		if page.keys+page.folders == l.page || page.size() >= longest ||
			knob.Reached("rest.page-bytes", size, maxPageBytes) {
			return l.cursor(last), nil
		}
		if err := page.add(&item, l.Values); err != nil {
			return "", err
		}
		if more := page.size() - counted; more >= streamWrites {
			if !admission.Meter(ctx, more) {
				return "", srv.core.Answers.Full
			}
			counted += more
		}
		size, last = size+len(item.Key)+len(item.Value), item.Key
	}
	return "", nil
}

func (srv *Server) sendPage(x *exchange.Exchange, timeout time.Duration, l *listing) error {
	l.Limit = l.page + 1 // the one more says whether there is a next page
	most := l.Limit * core.MaxKeyBytes
	if l.Values {
		most += srv.core.Limits.MostRead(l.Limit)
	}
	page, cursor := newPageText(), ""
	defer page.release()
	err := x.FetchPage(timeout, pageCopies*min(most, maxPageBytes), func(ctx context.Context) (size int, err error) {
		cursor, err = srv.fillPage(ctx, l, page)
		return page.size(), err
	}, page.drop)
	if err != nil {
		return err
	}
	if cursor != "" {
		next := x.Request.URL.Query()
		next.Set("cursor", cursor)
		x.Header()["Link"] = []string{"<" + api.KeysPath + "?" + next.Encode() + `>; rel="next"`}
	}
	x.AnswerAs(http.StatusOK, "application/json", page.end(cursor))
	return nil
}

func (srv *Server) sendCount(ctx context.Context, x *exchange.Exchange, l *listing) error {
	n, err := srv.keys.CountKeys(ctx, l.Range)
	if err != nil {
		return err
	}
	if !l.stream {
		return x.SendJSON(api.KeyCount{Count: n})
	}
	x.BeginStream(ndjson)
	x.Send(encodeLine(api.KeyCount{Count: n}))
	return nil
}

// listStream sends all keys of a listing, one on each line.
type listStream struct {
	exchange *exchange.Exchange
	listing  *listing
	text     []byte // lines that are not yet sent
	keys     uint64
	last     []byte
}

// streamKeys sends all keys. A line that has error ends a stream that could not be completed.
func (srv *Server) streamKeys(x *exchange.Exchange, l *listing) error {
	if err := x.AwaitAnswer(srv.memoryOfStream(x.Context(), l.Range)); err != nil {
		return err
	}
	s := &listStream{exchange: x, listing: l}
	s.text = make([]byte, 0, streamWrites+4<<10)
	longest := int(2 * srv.core.Limits.MaxValueBytes)
	for item, err := range srv.keys.Export(x.Context(), l.Range) {
		if err != nil {
			return s.fail(kverr.As(err))
		}
		s.text = appendKey(s.text, &item, l.Values, longest)
		if item.Attributes.ContentType != tree.PartType {
			s.last = item.Key
			s.keys++
		}
		if len(s.text) < streamWrites {
			continue
		}
		if _, err := x.Rights(); err != nil {
			return s.fail(kverr.As(err)) // the token was revoked
		}
		if err := s.flush(); err != nil {
			return s.abort()
		}
	}
	if l.summary {
		s.text = append(s.text, encodeLine(api.KeyTotal{Complete: true, Keys: s.keys})...)
	}
	if err := s.flush(); err != nil {
		return s.abort()
	}
	return nil
}

// flush sends the collected lines. The first call sends the header, also if there are no lines.
func (s *listStream) flush() error {
	x := s.exchange
	if x.Status == 0 {
		x.BeginStream(ndjson)
	}
	err := x.WriteWithin(listPatience, s.text)
	s.text = s.text[:0]
	return err
}

// fail ends a stream that cannot be completed. If nothing was sent, the answer is the error.
func (s *listStream) fail(e *kverr.Error) error {
	if s.exchange.Status == 0 && len(s.text) == 0 {
		return e
	}
	s.text = append(s.text, encodeLine(map[string]any{
		"error": e.Error(), "code": kverr.Name(e.Code), "retryable": kverr.Retryable(e.Code), "next": s.listing.cursor(s.last),
	})...)
	_ = s.flush() // the client has gone, or learns it from the end of the connection
	return s.abort()
}

// abort breaks the connection, so that the client does not take the keys for all.
func (s *listStream) abort() error {
	s.exchange.CountUnsent()
	httpconn.BreakOff(s.exchange.Request)
	panic(http.ErrAbortHandler)
}
