package redis

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/records/collection"
)

// writeCollection stores the collection that fill adds. If the source is only checked, fill gets nil.
func (s *scan) writeCollection(k key, fill func(*collection.Writer) (meta string, expires time.Time, err error)) error {
	var w *collection.Writer
	if s.sink.OnRecord != nil {
		w = collection.NewWriter(s.storedKey(k), k.kind, s.MaxValue, s.sink.OnRecord)
	}
	meta, expires, err := fill(w)
	if w == nil {
		return err
	}
	if err == nil {
		err = wrapLocalError(w.Finish(meta, expires))
	}
	return cmp.Or(wrapLocalError(w.Close()), err)
}

// addElements checks elements, and adds them unless w is nil.
func (s *scan) addElements(ctx context.Context, w *collection.Writer, k key, texts []string) error {
	if err := s.awaitRateLimit(ctx, len(texts)/collection.TextsPerElement(k.kind)); err != nil {
		return err
	}
	for _, text := range texts {
		if len(text) > s.MaxValue {
			return unfitError(records.TooLargeReason("an element", len(text), s.MaxValue))
		}
	}
	if w == nil {
		return nil
	}
	return wrapLocalError(w.Add(texts))
}

var scanCommands = map[string]string{collection.Hash: "hscan", collection.Set: "sscan", collection.SortedSet: "zscan"}

// readLarge reads one state of a collection in pieces. An answer that is too large ends the connection, and with it the guard. So
// the reading then begins again, with smaller pieces.
func (s *scan) readLarge(ctx context.Context, k key) error {
	const shrink = 8
	for s.maxElements = s.batchSize(); ; s.maxElements = max(s.maxElements/shrink, 1) {
		err := s.writeCollection(k, func(w *collection.Writer) (meta string, expires time.Time, err error) {
			err = s.readIfUnchanged(ctx, k.name, func() (err error) {
				meta, expires, err = s.readElements(ctx, w, k)
				return err
			})
			return meta, expires, err
		})
		switch {
		case !errors.Is(err, errReplyTooLarge):
			return err
		case s.maxElements == 1:
			return s.errOversized()
		}
	}
}

func (s *scan) readElements(ctx context.Context, w *collection.Writer, k key) (meta string, expires time.Time, err error) {
	switch k.kind {
	case collection.Stream:
		meta, err = s.readStream(ctx, w, k)
	case collection.List:
		err = s.readList(ctx, w, k)
	default:
		err = s.readMembers(ctx, w, k)
	}
	if err != nil {
		return "", time.Time{}, err
	}
	asked := s.clusterNow()
	expires, err = s.parseExpiry(s.do(ctx, s.expiryCommand(k.name).Args()...), asked)
	return meta, expires, err
}

// readInBatches runs a command for count elements until take reports the end. It fits count to the size of the answers.
func (s *scan) readInBatches(ctx context.Context, ask func(count int) []any, take func(answer *redis.Cmd, count int) (end bool, err error)) error {
	const firstCount, growth = 16, 4
	for count := min(firstCount, s.maxElements); ; {
		answer := s.do(ctx, ask(count)...)
		if errors.Is(answer.Err(), errReplyTooLarge) {
			s.maxElements = count
			return errReplyTooLarge
		}
		fitting := count * stepBytes / max(s.receivedBytes, 1)
		if end, err := take(answer, count); end || err != nil {
			return err
		}
		count = max(min(fitting, growth*count, s.maxElements), 1)
	}
}

func (s *scan) readMembers(ctx context.Context, w *collection.Writer, k key) error {
	cursor := "0"
	return s.readInBatches(ctx, func(count int) []any { return []any{scanCommands[k.kind], k.name, cursor, "count", count} },
		func(answer *redis.Cmd, _ int) (end bool, err error) {
			var texts []string
			if cursor, texts, err = parseScanReply(answer); err != nil {
				return false, err
			}
			if len(texts)%collection.TextsPerElement(k.kind) != 0 {
				return false, malformedReplyError(answer)
			}
			outcomes, err := s.checkFieldTTLs(ctx, []key{k}, [][]string{texts})
			if err == nil {
				err = outcomes[0]
			}
			if err != nil {
				return false, err
			}
			return cursor == endCursor, s.addElements(ctx, w, k, texts)
		})
}

// readList reads at most the length that the list had at first, so it ends although the list grows.
func (s *scan) readList(ctx context.Context, w *collection.Writer, k key) error {
	length, err := s.do(ctx, "llen", k.name).Int()
	if err != nil {
		return err
	}
	next := 0
	return s.readInBatches(ctx, func(count int) []any { return []any{"lrange", k.name, next, next + count - 1} },
		func(answer *redis.Cmd, count int) (end bool, err error) {
			texts, err := answer.StringSlice()
			if err != nil {
				return false, err
			}
			next += len(texts)
			return len(texts) < count || next >= length, s.addElements(ctx, w, k, texts)
		})
}
