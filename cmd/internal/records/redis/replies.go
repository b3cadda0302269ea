package redis

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/kringdb/kring/cmd/internal/records/collection"
	"github.com/kringdb/kring/internal/tree"
)

// This file takes answers apart. The library's own types put the fields of an entry into a map, which loses their order and their
// repetitions, and they refuse the fields of newer servers.

func malformedReplyError(answer *redis.Cmd) error {
	return fmt.Errorf("its answer to %s has an unknown form", strings.ToUpper(answer.Name()))
}

// elementsOf returns the texts of an answer that lists a collection.
func elementsOf(kind string, answer *redis.Cmd) ([]string, error) {
	texts, err := answer.StringSlice()
	if err == nil && len(texts)%collection.TextsPerElement(kind) != 0 {
		err = malformedReplyError(answer)
	}
	return texts, err
}

// parseScanReply returns the next cursor and the texts of an answer to SCAN or to one of its relatives.
func parseScanReply(answer *redis.Cmd) (cursor string, texts []string, err error) {
	var p replyParser
	both := p.list(answer.Val(), 2)
	cursor, texts = p.text(both[0]), p.texts(both[1])
	return cursor, texts, p.err(answer)
}

// fieldsOf returns the values of an answer that has names and values in turns.
func fieldsOf(list []any) map[string]any {
	fields := map[string]any{}
	for i := 0; i+1 < len(list); i += 2 {
		if name, ok := list[i].(string); ok {
			fields[name] = list[i+1]
		}
	}
	return fields
}

// replyParser converts the values of an answer. For a value of another form, it returns zeros and records the failure.
type replyParser struct{ failed bool }

// err returns the error of the command, or that of the conversions.
func (p *replyParser) err(answer *redis.Cmd) error {
	if answer.Err() == nil && p.failed {
		return malformedReplyError(answer)
	}
	return answer.Err()
}

func as[T any](p *replyParser, value any) T {
	converted, ok := value.(T)
	p.failed = p.failed || !ok
	return converted
}

func (p *replyParser) text(value any) string  { return as[string](p, value) }
func (p *replyParser) number(value any) int64 { return as[int64](p, value) }

// list returns a list with at least the given length.
func (p *replyParser) list(value any, least int) []any {
	list := as[[]any](p, value)
	if len(list) < least {
		p.failed = true
		return make([]any, least)
	}
	return list
}

func (p *replyParser) texts(value any) []string {
	list := p.list(value, 0)
	texts := make([]string, len(list))
	for i := range list {
		texts[i] = p.text(list[i])
	}
	return texts
}

func (p *replyParser) id(value any) tree.StreamID {
	first, second, _ := strings.Cut(p.text(value), "-")
	millis, err := strconv.ParseUint(first, 10, 64)
	seq, seqErr := strconv.ParseUint(second, 10, 64)
	p.failed = p.failed || err != nil || seqErr != nil
	return tree.StreamID{Millis: millis, Seq: seq}
}
