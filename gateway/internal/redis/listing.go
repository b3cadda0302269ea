package redis

import (
	"bytes"
	"context"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/glob"
	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/client"
)

// A SCAN examines at least minScanKeys keys, because each call asks all nodes and stores a cursor.
const (
	minScanKeys = 1000
	maxScanKeys = 10_000
)

// rangesOf returns the stored keys of a database that begin with prefix, in order. The caller must be allowed to read all of them.
func rangesOf(db layout.Database, prefix string, rights *access.Holder) ([]client.Range, error) {
	stored := []byte(string(db) + prefix)
	if err := rights.List(stored, nil, nil); err != nil {
		return nil, err
	}
	switch {
	case db == "" && strings.HasPrefix(prefix, layout.ReservedPrefix):
		return nil, nil
	case db == "" && layout.CoversReserved(prefix):
		return []client.Range{{Prefix: stored, End: []byte(layout.ReservedPrefix)}, {Prefix: stored, Start: []byte(layout.ReservedPrefixEnd)}}, nil
	}
	return []client.Range{{Prefix: stored}}, nil
}

// scanRanges returns the keys of ranges, from start on. It returns at most limit keys of each range; 0: all.
func (s *Server) scanRanges(ctx context.Context, ranges []client.Range, start []byte, limit int) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		for _, r := range ranges {
			if bytes.Compare(start, r.Start) > 0 {
				r.Start = start
			}
			if len(r.End) > 0 && bytes.Compare(r.Start, r.End) >= 0 {
				continue
			}
			r.Limit = limit
			for item, err := range s.Client.Scan(ctx, r) {
				if !yield(item, asReadError(err)) {
					return
				}
			}
		}
	}
}

// keyMatches collects the answer of SCAN or KEYS.
type keyMatches struct {
	db        layout.Database
	pattern   string
	keys      []string
	bytes     int // total size of keys
	maxBytes  int
	tryCharge func(bytes int) bool
}

func (m *keyMatches) add(item *client.Item) error {
	key := resp.Text(item.Key)[len(m.db):]
	if expires := item.Attributes.Expires; !expires.IsZero() && expires.Before(time.Now()) || !glob.Match(m.pattern, key) {
		return nil
	}
	if m.bytes > m.maxBytes {
		return limitErrorf("the keys have more than %d MiB: use SCAN", m.bytes>>20)
	}
	bytes := len(item.Key) + 2*resp.ItemOverheadBytes
	m.keys, m.bytes = append(m.keys, key), m.bytes+bytes
	if !m.tryCharge(bytes) {
		return core.ErrNoMemory
	}
	return nil
}

func (s *Server) newMatches(db layout.Database, pattern string, fits func(bytes int) bool) *keyMatches {
	return &keyMatches{db: db, pattern: pattern, maxBytes: min(maxAnswerBytes, int(s.Limits.MaxAnswerBytes)/2), tryCharge: fits}
}

// collectKeys runs a listing, whose keys count in c.listingMemory.
func (c *conn) collectKeys(pattern string, list func(*keyMatches) error) ([]string, error) {
	c.listingMemory.Close()
	c.listingMemory.Caller = c.admissionCaller()
	return core.ReadMetered(c.ctx, &c.listingMemory, c.memoryWaitFunc(&c.listingMemory), func(ctx context.Context) ([]string, int, error) {
		m := c.newMatches(c.db, pattern, func(bytes int) bool { return admission.ChargeBytes(ctx, bytes) })
		err := list(m)
		return m.keys, m.bytes, err
	})
}

func (c *conn) keysCommand(call *call) resp.Value {
	if refusal := command.CheckPattern(call.args[1]); refusal.IsError() {
		return refusal
	}
	keys, err := c.collectKeys(call.args[1], func(m *keyMatches) error { return c.listAll(c.callerContext(), call.rights, m) })
	if err != nil {
		return errorAnswer(c.auditAuthError(err))
	}
	return resp.Bulks(keys)
}

// listAll collects all keys that match.
func (s *Server) listAll(ctx context.Context, rights *access.Holder, m *keyMatches) error {
	ranges, err := rangesOf(m.db, glob.LiteralPrefix(m.pattern), rights)
	if err != nil {
		return err
	}
	for item, err := range s.scanRanges(ctx, ranges, nil, 0) {
		if err == nil {
			err = m.add(&item)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *conn) scanCommand(call *call) resp.Value {
	o, refusal := command.ParseScan(call.args[1:], true)
	if refusal.IsError() {
		return refusal
	}
	var next uint64
	keys, err := c.collectKeys(o.Pattern, func(m *keyMatches) (err error) {
		ctx, cancel := context.WithTimeout(c.callerContext(), c.config.commandTimeout)
		defer cancel()
		next, err = c.scanPage(ctx, o, call.rights, m)
		return err
	})
	if err != nil {
		return errorAnswer(c.auditAuthError(asReadError(err)))
	}
	return resp.Array(resp.Bulk(strconv.FormatUint(next, 10)), resp.Bulks(keys))
}

// scanPage collects the keys after a cursor, and returns the next cursor.
func (s *Server) scanPage(ctx context.Context, o command.ScanOptions, rights *access.Holder, m *keyMatches) (next uint64, err error) {
	next, err = s.scanKeys(ctx, o, rights, m)
	if err == nil && o.Type != "" {
		err = s.filterByType(ctx, o.Type, m)
	}
	return next, err
}

func (s *Server) scanKeys(ctx context.Context, o command.ScanOptions, rights *access.Holder, m *keyMatches) (next uint64, err error) {
	ranges, err := rangesOf(m.db, glob.LiteralPrefix(o.Pattern), rights)
	if err != nil {
		return 0, err
	}
	start, err := s.cursors.load(ctx, o.Cursor, rights)
	if err != nil {
		return 0, err
	}
	left := int(min(max(o.Count, int64(knob.Value("redis.scan-keys", minScanKeys))), maxScanKeys))
	for item, err := range s.scanRanges(ctx, ranges, start, left+1) {
		switch {
		case err != nil:
			return 0, err
		case left == 0:
			knob.Mark("redis.scan-keys")
			return s.cursors.store(ctx, item.Key, rights)
		}
		left--
		if err := m.add(&item); err != nil {
			return 0, err
		}
	}
	return 0, nil
}

// filterByType drops the matches of other types. A listing without values has no content types, so it asks for each key.
func (s *Server) filterByType(ctx context.Context, name string, m *keyMatches) error {
	const concurrent = 128
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrent)
	keep := make([]bool, len(m.keys))
	for i, key := range m.keys {
		group.Go(func() error {
			value, err := s.Client.Head(ctx, []byte(string(m.db)+key))
			if kverr.CodeOf(err) == kverr.NotFound {
				return nil
			}
			keep[i] = command.TypeOf(value.Attributes.ContentType).String() == name
			return err
		})
	}
	err := group.Wait()
	kept := m.keys[:0]
	for i, key := range m.keys {
		if keep[i] {
			kept = append(kept, key)
		}
	}
	m.keys = slices.Clip(kept)
	return err
}

// dbSize is DBSIZE.
func (c *conn) dbSize(call *call) resp.Value {
	n, err := c.countKeys(c.callerContext(), c.db, call.rights)
	if err != nil {
		return errorAnswer(c.auditAuthError(err))
	}
	return resp.Int(n)
}

func (s *Server) countKeys(ctx context.Context, db layout.Database, rights *access.Holder) (total int64, err error) {
	ranges, err := rangesOf(db, "", rights)
	if err != nil {
		return 0, err
	}
	for _, r := range ranges {
		n, err := s.Client.CountKeys(ctx, r)
		if err != nil {
			return 0, asReadError(err)
		}
		total += int64(n)
	}
	return total, nil
}
