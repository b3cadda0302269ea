package compare

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/kringdb/kring/cmd/internal/records/collection"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/tree"
)

// keySummary stands for the state of a key. A flat collection and a tree with the same elements have the same one.
type keySummary struct {
	kind           string // Redis's type
	size           uint64 // bytes of a string, or elements
	contentHash    uint64 // hash of the value, or of the elements
	groupsHash     uint64 // hash of a stream's counters and groups, without their times
	attributesHash uint64
	expires        int64 // Unix time in milliseconds, or one of the next constants
}

const (
	neverExpires   = 0
	relativeExpiry = -1 // a TTL that begins with the import
)

const stringKind = "string"

func (s *keySummary) append(b []byte) []byte {
	for _, n := range []uint64{s.size, s.contentHash, s.groupsHash, s.attributesHash, uint64(s.expires)} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return append(b, s.kind...)
}

// parseSummary is the inverse of append. It returns nil for an empty text.
func parseSummary(text string) *keySummary {
	if text == "" {
		return nil
	}
	number := func(i int) uint64 { return binary.BigEndian.Uint64([]byte(text[8*i : 8*i+8])) }
	return &keySummary{size: number(0), contentHash: number(1), groupsHash: number(2), attributesHash: number(3), expires: int64(number(4)), kind: text[40:]}
}

// digest hashes a sequence of texts.
type digest struct{ xxhash.Digest }

func newDigest() *digest {
	d := &digest{}
	d.Reset()
	return d
}

func (d *digest) add(texts ...string) {
	for _, text := range texts {
		var length [8]byte
		binary.BigEndian.PutUint64(length[:], uint64(len(text)))
		_, _ = d.Write(length[:]) // a hash never fails
		_, _ = d.WriteString(text)
	}
}

// decode returns the bytes of a field that has two forms. Gateways accept both alphabets of base64.
func decode(plain, encoded string) (string, error) {
	if encoded == "" {
		return plain, nil
	}
	encoding := base64.RawURLEncoding
	if strings.ContainsAny(encoded, "+/") {
		encoding = base64.RawStdEncoding
	}
	b, err := encoding.DecodeString(strings.TrimRight(encoded, "="))
	return string(b), err
}

func valueOf(line *api.BatchLine) (value string, err error) {
	switch {
	case line.ValueBase64 != nil:
		return decode("", *line.ValueBase64)
	case len(line.Value) > 0 && line.Value[0] == '"':
		err = json.Unmarshal(line.Value, &value)
		return value, err
	}
	return string(line.Value), nil
}

// summarize returns the summary of a line, or nil if the key has further lines.
func summarize(line *api.BatchLine, parts *collection.PartReader) (*keySummary, error) {
	value, err := valueOf(line)
	if err != nil {
		return nil, err
	}
	s, contentType := &keySummary{}, ""
	switch kind := collection.FlatType(line.ContentType); {
	case tree.IsPart(line.ContentType):
		part, ok := tree.ParsePart(value)
		if !ok {
			return nil, collection.ErrInvalid
		}
		if err := parts.Add(&part); err != nil || line.ContentType == tree.PartType {
			return nil, err
		}
		err = s.addItems(part.Type, func(take func(tree.Item)) (string, error) { return parts.Items(&part, take) })
	case kind != "":
		err = s.addItems(kind, func(take func(tree.Item)) (string, error) { return "", collection.ReadFlat(kind, value, take) })
		if !errors.Is(err, collection.ErrInvalid) {
			break
		}
		fallthrough // a REST client can store anything
	default:
		*s, contentType, err = keySummary{kind: stringKind, size: uint64(len(value)), contentHash: xxhash.Sum64String(value)}, line.ContentType, nil
	}
	if err != nil {
		return nil, err
	}
	return s, s.addAttributes(line, contentType)
}

func (s *keySummary) addItems(kind string, read func(take func(tree.Item)) (meta string, err error)) error {
	content, groups := newDigest(), newDigest()
	meta, err := read(func(item tree.Item) {
		if kind == collection.Stream && !tree.IsStreamEntry(item) {
			item = tree.WithoutStreamTime(item)
			groups.add(item.Key, item.Value)
			return
		}
		s.size++
		content.add(item.Key, item.Value)
	})
	if kind == collection.SortedSet {
		s.size /= 2
	}
	groups.add(meta)
	s.kind, s.contentHash, s.groupsHash = kind, content.Sum64(), groups.Sum64()
	return err
}

func (s *keySummary) addAttributes(line *api.BatchLine, contentType string) error {
	meta := map[string]string{}
	for name, encoded := range line.MetaBase64 {
		value, err := decode("", encoded)
		if err != nil {
			return fmt.Errorf("meta_base64: %w", err)
		}
		meta[strings.ToLower(name)] = value
	}
	for name, value := range line.Meta {
		meta[strings.ToLower(name)] = value
	}
	d := newDigest()
	d.add(contentType, line.ContentEncoding)
	for _, name := range slices.Sorted(maps.Keys(meta)) {
		d.add(name, meta[name])
	}
	s.attributesHash = d.Sum64()
	switch ttl := strings.ToLower(strings.Trim(string(line.TTL), `"`)); {
	case ttl != "" && ttl != "null" && ttl != api.NoTTL:
		s.expires = relativeExpiry
	case line.Expires != nil:
		s.expires = max(line.Expires.UnixMilli(), 1)
	}
	return nil
}
