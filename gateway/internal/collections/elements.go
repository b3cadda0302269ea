package collections

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// The bounds of one page of elements. A page has at least one element, if there is one.
const (
	MaxElements        = 100
	maxTextBytes       = 1 << 10
	maxTextsPerElement = 1 + 2*32 // an ID and 32 fields
	maxPageBytes       = 256 << 10
	maxReadBytes       = 4 << 20 // bounds the items that a page is cut from
)

// textsPerFlatElement has the number of texts in one element of a flat collection.
var textsPerFlatElement = map[string]int{"hash": 2, "set": 1, "zset": 2, "list": 1}

// Elements returns at most limit elements of the collection at key, beginning at position from. All belong to one version.
func (s Store) Elements(ctx context.Context, key []byte, from, limit int) (api.Elements, error) {
	var failed error
	var before uint64
	for range maxAttempts {
		v, err := s.core.Client.Get(ctx, key)
		if err != nil {
			return api.Elements{}, err
		}
		if v.Version == before {
			if err := s.explainMismatch(key, failed); !pauseIfStandbyApplying(ctx, err) {
				return api.Elements{}, err
			}
		}
		p := elementPage{Elements: api.Elements{Type: "string", Version: v.Version, Elements: []api.Element{}}, from: from, limit: limit}
		if !v.Attributes.Expires.IsZero() {
			p.Expires = new(v.Attributes.Expires.UTC())
		}
		if !tree.IsHead(v.Attributes.ContentType) {
			err = p.readFlat(key, &v)
			return p.Elements, err
		}
		p.Type, before = typeOf(&v), v.Version
		failed = tree.Try(func() { p.readTree(tree.Open(string(key), string(v.Value), pageReader{ctx, s}, tree.PageBytes)) })
		if !tree.IsMismatch(failed) {
			return p.Elements, failed
		}
	}
	return api.Elements{}, errKeepsChanging
}

// pageReader is a tree.Host for one request that only reads.
type pageReader struct {
	ctx   context.Context
	store Store
}

func (pageReader) Charge(int, int) error                      { return nil }
func (pageReader) ReserveMemory(int) error                    { return nil }
func (r pageReader) Read(pages []tree.Page) ([]string, error) { return r.store.ReadPages(r.ctx, pages) }

// elementPage collects the answer of Elements.
type elementPage struct {
	api.Elements
	from, limit int
	bytes       int
}

// requestedRange returns the positions that were asked for, within the collection.
func (p *elementPage) requestedRange() (from, to int) {
	from = min(p.from, p.Total)
	return from, from + min(p.limit, p.Total-from)
}

func (p *elementPage) readFlat(key []byte, v *client.Value) error {
	kind, ours := strings.CutPrefix(v.Attributes.ContentType, tree.CollectionTypePrefix)
	width := textsPerFlatElement[kind]
	if !ours || width == 0 {
		return nil
	}
	texts, ok := resp.ParseStrings(resp.Text(v.Value))
	if !ok || len(texts)%width != 0 {
		return kverr.Newf(kverr.BadRequest, "the value of %.100q is no Redis %s, although it has that content type: store it again, or delete it", key, kind)
	}
	p.Type, p.Total = kind, len(texts)/width
	from, to := p.requestedRange()
	for element := range slices.Chunk(texts[from*width:to*width], width) {
		if kind == "zset" {
			if score, err := strconv.ParseFloat(element[1], 64); err == nil {
				element[1] = scoreText(score)
			}
		}
		if !p.add(element) {
			break
		}
	}
	return nil
}

func (p *elementPage) readTree(t *tree.Tree) {
	first := 0 // the elements are the last items
	switch p.Type {
	case "zset":
		first = t.Len() / 2
	case "stream":
		first = t.Rank(streamEntryPrefix)
	}
	p.Total = t.Len() - first
	from, to := p.requestedRange()
	for to-from > 1 && t.Weight(first+from, first+to) > maxReadBytes {
		to = from + (to-from)/2
	}
	for item := range t.Between(first+from, first+to, false) {
		if !p.add(textsOf(item, p.Type)) {
			break
		}
	}
}

// streamEntryPrefix begins the keys of a stream's entries. Package command of Redis's port describes the items of a stream.
const streamEntryPrefix = "x"

// textsOf returns the texts of an element. It must run within tree.Try.
func textsOf(item tree.Item, kind string) []string {
	switch kind {
	case "hash":
		return []string{item.Key, item.Value}
	case "zset":
		name, score, ok := tree.ParseByScore(item)
		if !ok {
			tree.Fail(tree.ErrInvalid)
		}
		return []string{name, scoreText(score)}
	case "stream":
		id := []byte(strings.TrimPrefix(item.Key, streamEntryPrefix))
		fields, ok := resp.ParseStrings(item.Value)
		if !ok || len(id) != 16 {
			tree.Fail(tree.ErrInvalid)
		}
		return slices.Insert(fields, 0, fmt.Sprintf("%d-%d", binary.BigEndian.Uint64(id), binary.BigEndian.Uint64(id[8:])))
	}
	return []string{item.Key + item.Value} // a list has no keys, and a set no values
}

// scoreText returns the shortest text of a score. Usual scores, such as times, have no exponent.
func scoreText(score float64) string {
	switch size := math.Abs(score); {
	case math.IsInf(score, 0):
		return resp.FormatDouble(score)
	case size >= 1e-6 && size < 1e21:
		return strconv.FormatFloat(score, 'f', -1, 64)
	}
	return strconv.FormatFloat(score, 'g', -1, 64)
}

// add appends an element, and reports whether the page has room for another.
func (p *elementPage) add(texts []string) bool {
	e := api.Element{Omitted: max(len(texts)-maxTextsPerElement, 0)}
	for _, text := range texts[:len(texts)-e.Omitted] {
		shown := truncateText(text)
		e.Texts = append(e.Texts, shown)
		p.bytes += len(text) - shown.Omitted
	}
	p.Elements.Elements = append(p.Elements.Elements, e)
	return p.bytes < maxPageBytes
}

// truncateText returns at most maxTextBytes of a text. UTF-8 ends with a whole character.
func truncateText(text string) api.Text {
	end := min(len(text), maxTextBytes)
	if !utf8.ValidString(text) {
		return api.Text{Base64: base64.RawURLEncoding.EncodeToString([]byte(text[:end])), Omitted: len(text) - end}
	}
	for end < len(text) && !utf8.RuneStart(text[end]) {
		end--
	}
	return api.Text{Text: text[:end], Omitted: len(text) - end}
}
