package web

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
	"github.com/kringdb/kring/gateway/internal/web/jsonout"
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
	defaultPageKeys    = 1000
	maxPageKeys        = 10_000
	maxPageBytes       = 8 << 20 // counts keys and values
	listTimeout        = 10 * time.Second
	streamWriteBytes   = jsonout.WriteBytes
	streamWriteTimeout = 10 * time.Second // time for the client to receive one write
	listWriteTimeout   = 10 * time.Minute // the same for a listing, whose reader may store the keys or be a person
	ndjson             = "application/x-ndjson"
)

// keepAliveInterval is the least time between two empty lines of a stream that waits for data in transfer.
const keepAliveInterval = 500 * time.Millisecond

// listRequest is one request for keys.
type listRequest struct {
	client.Range
	pageSize  int    // keys on a page
	rangeHash uint64 // hash of the range, so that a cursor of another listing is refused
	resumed   string // the cursor of the request; empty: it begins with its range
	stream    bool
	summary   bool // the last line of a stream says that it is complete
}

// listKeys serves GET of /v1/kv.
func (srv *Server) listKeys(x *exchange.Exchange, r *http.Request) error {
	q, timeout, err := x.QueryAndTimeout("prefix", "prefix_base64", "start", "start_base64", "end", "end_base64",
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
	ctx, cancel, err := x.AwaitAdmission(timeout, exchange.UseListingGate)
	if err != nil {
		return err
	}
	defer cancel()
	return srv.sendCount(ctx, x, l)
}

func parseListing(q exchange.Query, stream bool) (*listRequest, error) {
	l := &listRequest{pageSize: defaultPageKeys, stream: stream}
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
	l.rangeHash = hash.Sum64()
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
		l.pageSize = int(n)
		if stream {
			l.Limit = int(n)
		}
	}
	if text, ok := q.Lookup("cursor"); ok && text != "" {
		return l, l.applyCursor(text)
	}
	return l, nil
}

// A cursor holds the last key or folder of a page, and what it was a page of. It names no node and no partition, so it stays valid
// whatever happens to the cluster.
const cursorFormat = 1

func (l *listRequest) encodeCursor(last []byte) string {
	if last == nil {
		return l.resumed
	}
	direction := byte(0)
	if l.Reverse {
		direction = 1
	}
	b := binary.LittleEndian.AppendUint64([]byte{cursorFormat, direction}, l.rangeHash)
	return exchange.EncodeBase64(append(b, last...))
}

// applyCursor continues after the last key of the page before.
func (l *listRequest) applyCursor(text string) error {
	b, err := exchange.DecodeBase64(text)
	if err != nil || len(b) < 11 || len(b) > 10+core.MaxKeyBytes || b[0] != cursorFormat || b[1] > 1 {
		return kverr.New(kverr.BadRequest, "cursor= is none: copy it from next in the page before")
	}
	last := b[10:]
	if l.encodeCursor(last) != exchange.EncodeBase64(b) {
		same := "prefix=, start=, end= and reverse="
		if len(l.Separator) > 0 {
			same = "separator=, " + same
		}
		return kverr.Newf(kverr.BadRequest, "cursor= belongs to another listing: repeat %s of the page before", same)
	}
	l.resumed = text
	if l.Reverse {
		l.End = last
	} else {
		l.Start = folder.Rule{Separator: l.Separator, PrefixBytes: len(l.Prefix)}.After(last)
	}
	return nil
}

// fillPage collects the keys of a page, and returns the cursor of the next one; empty: there is none. A page
// that runs out of time ends with the keys that it has.
func (srv *Server) fillPage(ctx context.Context, l *listRequest, page *pageEncoder) (cursor string, err error) {
	longest := max(int(srv.core.Limits.MaxAnswerBytes)/2, maxPageBytes*3/2) // keys can be six times as long in JSON
	var last []byte
	size, counted := 0, 0
	var arrived atomic.Int64 // bytes of the next key; the page is charged for it once it is added
	full := false
	var refused atomic.Bool // the value that follows a full page is not needed
	scanning := admission.WithMeter(ctx, func(bytes int) bool {
		arrived.Add(int64(bytes))
		refused.Store(full)
		return !full && admission.ChargeBytes(ctx, bytes)
	})
	for item, err := range srv.store.Scan(scanning, l.Range) {
		if err != nil && last != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return l.encodeCursor(last), nil
		}
		if err != nil && !refused.Load() {
			return "", err
		}
		if full {
			return l.encodeCursor(last), nil
		}
		if err := page.add(&item, l.Values); err != nil {
			return "", err
		}
		counted += int(arrived.Swap(0))
		if more := page.size() - counted; more >= streamWriteBytes || more < 0 {
			if !admission.ChargeBytes(ctx, more) {
				return "", core.ErrNoMemory
			}
			counted += more
		}
		size, last = size+len(item.Key)+len(item.Value), item.Key
		full = page.keyCount+page.folderCount == l.pageSize || page.size() >= longest ||
			knob.Reached("rest.page-bytes", size, maxPageBytes)
	}
	return "", nil
}

func (srv *Server) sendPage(x *exchange.Exchange, timeout time.Duration, l *listRequest) error {
	l.Limit = l.pageSize + 1 // A full page has a cursor if a key follows it.
	page, err := exchange.AdmitAndRead(x, timeout, exchange.UseListingGate, func(ctx context.Context) (*pageEncoder, int, error) {
		var slot admission.Ticket
		defer slot.Release()
		var noSlot, err error
		awaitSlot := func() bool {
			if !srv.core.CostlyPageSlots.Resize(&slot, x.Caller, 1, false) {
				x.ReleaseAdmission()
				slot, noSlot = srv.core.CostlyPageSlots.Enter(ctx, admission.Request{Caller: x.Caller, Cost: 1, PredictableRate: true})
			}
			return noSlot == nil
		}
		page := newPageEncoder()
		page.nextCursor, err = srv.fillPage(admission.WithCostlyScanWait(ctx, awaitSlot), l, page)
		if outage := errors.Unwrap(err); noSlot != nil && kverr.CodeOf(outage) == kverr.Unavailable {
			noSlot = outage // the pages that have the slots wait for the same node
		}
		return page, page.size(), cmp.Or(noSlot, err)
	})
	if err != nil {
		return err
	}
	defer page.release()
	if page.nextCursor != "" {
		next := x.Request.URL.Query()
		next.Set("cursor", page.nextCursor)
		x.Header()["Link"] = []string{"<" + x.LinkTo(api.KeysPath) + "?" + next.Encode() + `>; rel="next"`}
	}
	x.AnswerText(http.StatusOK, "application/json", page.finish())
	return nil
}

func (srv *Server) sendCount(ctx context.Context, x *exchange.Exchange, l *listRequest) error {
	n, err := srv.store.CountKeys(ctx, l.Range)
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
	exchange     *exchange.Exchange
	listing      *listRequest
	pendingLines jsonout.Text // lines that are not yet sent
	keyCount     uint64
	lastKey      []byte

	// Its lock also guards memoryErr, because the pages of a collection arrive concurrently.
	keepAlive exchange.KeepAlive
	memoryErr error
}

// streamKeys sends all keys. A line that has error ends a stream that could not be completed.
func (srv *Server) streamKeys(x *exchange.Exchange, l *listRequest) error {
	x.Memory.Caller = x.Caller
	s := &listStream{exchange: x, listing: l, pendingLines: jsonout.Text{MaxInlineBytes: streamWriteBytes}}
	ctx, cancel := srv.untilStop(x.Context())
	defer cancel()
	if err := s.addAll(ctx, srv); errors.Is(err, errClientLeft) {
		return s.abort()
	} else if err != nil {
		return s.fail(kverr.As(cmp.Or(context.Cause(ctx), s.memoryErr, err)))
	}
	if l.summary {
		s.pendingLines.JSON = append(s.pendingLines.JSON, encodeLine(api.KeyTotal{Complete: true, Keys: s.keyCount})...)
	}
	if err := s.flush(); err != nil {
		return s.abort()
	}
	return nil
}

// addAll adds the keys up to the end of the range, or up to the request's limit.
func (s *listStream) addAll(ctx context.Context, srv *Server) error {
	job := s.keepAlive.OnProgress(ctx, keepAliveInterval, s.sendKeepAlive)
	defer s.keepAlive.Stop()
	job = admission.WithMeter(job, func(bytes int) bool { return s.awaitMemory(ctx, bytes) })
	for item, err := range srv.store.Export(job, s.listing.Range) {
		if err = cmp.Or(err, ctx.Err()); err == nil {
			err = s.add(&item, int(2*srv.core.Limits.MaxValueBytes))
		}
		if limit := s.listing.Limit; err != nil || limit > 0 && s.keyCount == uint64(limit) {
			return err
		}
	}
	return nil
}

// add encodes a line, and sends the lines once they fill a write.
func (s *listStream) add(item *client.Item, longest int) error {
	s.keepAlive.Lock()
	defer s.keepAlive.Unlock()
	appendKey(&s.pendingLines, item, s.listing.Values, longest)
	s.exchange.Memory.Set(max(s.pendingLines.RetainedBytes()-streamWriteBytes, 0)) // a connection has memory for one write
	if item.Attributes.ContentType != tree.PartType {
		s.lastKey = item.Key
		s.keyCount++
	}
	if s.pendingLines.RetainedBytes() < streamWriteBytes {
		return nil
	}
	if _, err := s.exchange.Rights(); err != nil {
		return err // the token was revoked
	}
	if s.flush() != nil {
		return errClientLeft
	}
	return nil
}

// sendKeepAlive sends an empty line to a client that has asked for progress.
func (s *listStream) sendKeepAlive() {
	x := s.exchange
	if !x.WantsProgress() {
		return
	}
	if x.Status == 0 {
		x.BeginStream(ndjson)
	}
	_ = x.FlushWithin(listWriteTimeout, []byte("\n")) // The next write returns the same error.
}

// awaitMemory is the meter of a stream, which cannot start again and therefore waits where it is.
func (s *listStream) awaitMemory(ctx context.Context, bytes int) bool {
	s.keepAlive.Lock()
	defer s.keepAlive.Unlock()
	switch x := s.exchange; {
	case s.memoryErr != nil:
	case x.Status == 0:
		s.memoryErr = x.AwaitMemory(&x.Memory, bytes)
	default:
		s.memoryErr = x.Memory.WaitAdd(ctx, admission.Request{Cost: bytes, Deadline: time.Now().Add(listWriteTimeout)})
	}
	return s.memoryErr == nil
}

// flush sends the collected lines. The first call sends the header, also if there are no lines.
func (s *listStream) flush() error {
	x := s.exchange
	if x.Status == 0 {
		x.BeginStream(ndjson)
	}
	defer x.Memory.Close()
	return x.DrainWithin(listWriteTimeout, &s.pendingLines)
}

// fail ends a stream that cannot be completed. If nothing was sent, the answer is the error.
func (s *listStream) fail(e *kverr.Error) error {
	if s.exchange.Status == 0 && s.pendingLines.RetainedBytes() == 0 {
		return e
	}
	s.pendingLines.JSON = append(s.pendingLines.JSON, encodeLine(struct {
		streamError
		Next string `json:"next"`
	}{newStreamError(e, e.Error()), s.listing.encodeCursor(s.lastKey)})...)
	if s.flush() == nil {
		flushBeforeAbort(s.exchange)
		s.exchange.ObserveBrokenAnswer(e)
	}
	return s.abort()
}

// abort breaks the connection, so that the client does not take the keys for all.
func (s *listStream) abort() error {
	s.exchange.CountUnsent()
	httpconn.ResetOnClose(s.exchange.Request)
	panic(http.ErrAbortHandler)
}
