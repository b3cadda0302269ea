package web

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"
	"unsafe"

	"golang.org/x/text/transform"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/collections"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/internal/jsontext"
	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

const exampleLine = `{"key":"a","value":"1"}`

// maxLineBytes returns the limit for a line. JSON needs six bytes for a control character.
func maxLineBytes(l *core.Limits) int {
	return int(6*l.MaxValueBytes) + 64<<10
}

// lineReader splits a body into lines, and skips empty ones.
type lineReader struct {
	reader        *bufio.Reader
	maxBytes      int
	number        uint64               // number of the last line, counted from 1
	reserveMemory func(size int) error // precedes each growth of a line
}

func newLineReader(r io.Reader, longest int) *lineReader {
	text := transform.NewReader(bufio.NewReaderSize(r, 32<<10), parse.Decoder(transform.Nop)) // it reads only 4 KiB
	return &lineReader{reader: bufio.NewReaderSize(text, 32<<10), maxBytes: longest}
}

// next returns the next line in memory of its own. It returns nil for a line that is too long, and nothing for a line that
// the end of the connection has cut off.
func (l *lineReader) next() ([]byte, error) {
	for {
		line, size, err := l.read()
		if err != nil && (!errors.Is(err, io.EOF) || size == 0) {
			return nil, err
		}
		l.number++
		if size > l.maxBytes {
			return nil, nil
		}
		if line = bytes.TrimSpace(line); len(line) > 0 {
			return line, nil
		}
	}
}

// read reads up to the end of a line. It drops what is over the limit.
func (l *lineReader) read() (line []byte, size int, err error) {
	var parts [][]byte // append would copy a long line many times
	for {
		part, err := l.reader.ReadSlice('\n')
		size += len(part)
		if len(part) > 0 && size <= l.maxBytes {
			if err := l.reserveMemory(size); err != nil {
				return nil, size, err
			}
		}
		if size > l.maxBytes {
			parts, part = nil, nil
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return bytes.Join(append(parts, part), nil), size, err
		}
		parts = append(parts, bytes.Clone(part))
	}
}

// lineOp is the operation of one line.
type lineOp struct {
	kind       client.OpKind
	key        []byte // the key or the prefix
	value      []byte
	delta      int64
	ttl        time.Duration // 0: none
	options    []client.Option
	authorized bool // the sender's rights have been checked

	countedAgainstRate bool // the line has had its turn within the token's rate
	returnsValue       bool // a delete or a touch answers like a get

	condition   client.Condition // also in options
	allowAbsent bool             // the delete of a listed key also succeeds if the key is absent
}

// clientKind returns the operation of the client that runs the line.
func (op *lineOp) clientKind() client.OpKind {
	switch {
	case !op.returnsValue:
		return op.kind
	case op.kind == client.OpDelete:
		return client.OpGetAndDelete
	}
	return client.OpGetAndTouch
}

var opKinds = map[string]client.OpKind{
	"": client.OpPut, "put": client.OpPut, "get": client.OpGet, "delete": client.OpDelete, "incr": client.OpIncr,
	"check": client.OpCheck, "touch": client.OpTouch, "delete_prefix": client.OpDeletePrefix,
}

// bodyToLineWording turns an explanation of a body into one of a line.
var bodyToLineWording = strings.NewReplacer(
	"the body", "the line", "in line 1, column", "at column", "send one object", "send one object on each line")

// sharedLine is an api.BatchLine whose value stays in the memory of the line, which must never change.
type sharedLine struct {
	api.BatchLine
	Value       sharedJSON    `json:"value"`
	ValueBase64 *sharedString `json:"value_base64"`
}

type sharedJSON []byte

func (s *sharedJSON) UnmarshalJSON(text []byte) error {
	*s = text
	return nil
}

type sharedString string

func (s *sharedString) UnmarshalText(text []byte) error {
	*s = sharedString(unsafe.String(unsafe.SliceData(text), len(text)))
	return nil
}

// parseLine parses one line of r. It refuses a line that would not do what its fields or the headers ask for.
// The operation is nil if the line only ends a listing.
func parseLine(text []byte, r *http.Request, limits *core.Limits) (*lineOp, error) {
	maxValue := limits.MaxValueBytes
	if text == nil {
		return nil, kverr.Newf(kverr.ValueTooLarge, "the line has over %d bytes: a value has at most %d bytes here", maxLineBytes(limits), maxValue)
	}
	if !utf8.Valid(text) {
		return nil, kverr.New(kverr.BadRequest, "the line is not UTF-8: send other bytes in key_base64 and value_base64")
	}
	var decoded sharedLine
	line := &decoded.BatchLine
	if err := exchange.UnmarshalLine(text, &decoded); err != nil {
		why := exchange.ExplainJSON(err, text, line, exampleLine)
		return nil, kverr.New(kverr.BadRequest, bodyToLineWording.Replace(why))
	}
	line.Value, line.ValueBase64 = json.RawMessage(decoded.Value), (*string)(decoded.ValueBase64)
	if endsListing(line) {
		return nil, nil
	}
	kind, known := opKinds[line.Op]
	if !known {
		return nil, kverr.Newf(kverr.BadRequest, "op is %q: use put, get, delete, incr, touch, delete_prefix or check", line.Op)
	}
	if err := checkFields(kind, line); err != nil {
		return nil, err
	}
	op := &lineOp{kind: kind, delta: 1, returnsValue: line.ReturnValue && kind != client.OpGet}
	var err error
	if op.key, err = lineTarget(kind, line); err != nil {
		return nil, err
	}
	err = cmp.Or(op.setValue(line), op.setTTL(line), op.setExpires(line), op.setAttributes(line, r.Header))
	if err != nil {
		return nil, err
	}
	if int64(len(op.value)) > collections.MaxValueBytesFor(line.ContentType, maxValue) {
		return nil, core.ValueTooLargeError(maxValue)
	}
	if line.By != nil {
		op.delta = *line.By
	}
	op.setCondition(line)
	if op.returnsValue && !op.condition.IsZero() {
		return nil, errReturnIfCondition
	}
	return op, op.checkHeaders(r)
}

// isPresent reports whether a field is there. null stands for a field that is not, as many libraries write it.
func isPresent(field json.RawMessage) bool { return len(field) > 0 && string(field) != "null" }

// lineTarget returns the key of a line, or its prefix.
func lineTarget(kind client.OpKind, line *api.BatchLine) ([]byte, error) {
	switch {
	case kind != client.OpDeletePrefix:
		return lineKey("key", line.Key, line.KeyBase64)
	case line.Prefix == "" && line.PrefixBase64 == "":
		return nil, errEmptyPrefix
	}
	return lineKey("prefix", line.Prefix, line.PrefixBase64)
}

func lineKey(field, plain, encoded string) ([]byte, error) {
	if encoded == "" {
		return core.CheckKey([]byte(plain))
	}
	key, err := exchange.DecodeBase64(encoded)
	if err != nil {
		return nil, err
	}
	if plain != "" && plain != string(key) {
		return nil, kverr.Newf(kverr.BadRequest, "%s and %[1]s_base64 differ: give one, not both", field)
	}
	return core.CheckKey(key)
}

// setValue sets the value of a put.
func (op *lineOp) setValue(line *api.BatchLine) error {
	switch {
	case op.kind != client.OpPut:
		return nil
	case !isPresent(line.Value) && line.ValueBase64 == nil:
		return kverr.New(kverr.BadRequest, `the line has no value; an empty one is "value":""`)
	case !isPresent(line.Value):
	case line.Value[0] == '"':
		value, err := jsontext.Unquote(line.Value)
		if err != nil {
			return kverr.New(kverr.BadRequest, "value is not a JSON string")
		}
		op.value = value
	default:
		op.value = line.Value
	}
	if line.ValueBase64 == nil {
		return nil
	}
	value, err := exchange.DecodeBase64(*line.ValueBase64)
	if err != nil {
		return kverr.New(kverr.BadRequest, "value_base64 is not base64url (RFC 4648)")
	}
	if isPresent(line.Value) && !bytes.Equal(value, op.value) {
		return kverr.New(kverr.BadRequest, "value and value_base64 differ: give one, not both")
	}
	op.value = value
	return nil
}

// setAttributes sets the attributes of a put.
func (op *lineOp) setAttributes(line *api.BatchLine, h http.Header) error {
	if op.kind != client.OpPut {
		return nil
	}
	meta, err := lineMeta(line)
	if err != nil {
		return err
	}
	a := client.Attributes{ContentType: line.ContentType, ContentEncoding: line.ContentEncoding}
	if a.Metadata, err = withHeaderMeta(h, meta); err != nil {
		return err
	}
	size := sizeOfAttributes(&a)
	if size > MaxAttributeBytes {
		return kverr.Newf(kverr.BadRequest, "content_type, content_encoding and meta have %d bytes together: at most %d are kept",
			size, MaxAttributeBytes)
	}
	if size > 0 {
		op.options = append(op.options, client.WithAttributes(a))
	}
	return nil
}

// lineMeta returns meta and meta_base64 together, with names in lower case.
func lineMeta(line *api.BatchLine) (map[string]string, error) {
	if len(line.Meta)+len(line.MetaBase64) == 0 {
		return nil, nil
	}
	meta, differs := make(map[string]string, len(line.Meta)+len(line.MetaBase64)), false
	add := func(name, value string) {
		name = strings.ToLower(name)
		other, twice := meta[name]
		meta[name], differs = value, differs || twice && other != value
	}
	for name, encoded := range line.MetaBase64 {
		value, err := exchange.DecodeBase64(encoded)
		if err != nil {
			return nil, kverr.Newf(kverr.BadRequest, "meta_base64 of %s is not base64url (RFC 4648)", name)
		}
		add(name, string(value))
	}
	for name, value := range line.Meta {
		add(name, value)
	}
	if differs {
		return nil, kverr.New(kverr.BadRequest, "meta and meta_base64 have two values for one name, whatever its case: leave one of them")
	}
	return meta, nil
}

func ttlText(line *api.BatchLine) string { return strings.Trim(string(line.TTL), `"`) }

func (op *lineOp) setTTL(line *api.BatchLine) (err error) {
	text := ttlText(line)
	switch {
	case op.kind == client.OpTouch && hasExpires(line) && (!isPresent(line.TTL) || text == ""):
		return nil
	case op.kind == client.OpTouch:
		op.ttl, err = exchange.ParseNewTTL(text)
		return err
	case !isPresent(line.TTL), op.kind != client.OpPut && op.kind != client.OpIncr:
		return nil
	case strings.EqualFold(text, api.NoTTL):
		op.options = append(op.options, client.NoDefaultTTL())
		return nil
	}
	ttl, ok := exchange.ParseTTL(text)
	if !ok {
		return kverr.New(kverr.BadRequest, `ttl must be a duration such as "30s", or seconds such as 30, from 1ms to 100 years`)
	}
	op.ttl = ttl
	op.options = append(op.options, client.TTL(ttl), client.TTLIfNew(ttl)) // for a put, and for an increment
	return nil
}

// setCondition sets the condition of a line. version is one too, except where it only says which version a listing has shown. The
// delete of a listed key must spare a newer version. If the key is gone, the line has reached its aim.
func (op *lineOp) setCondition(line *api.BatchLine) {
	if line.Version != 0 && line.IfVersion == nil && op.kind != client.OpPut && op.kind != client.OpGet {
		line.IfVersion, op.allowAbsent = &line.Version, op.kind == client.OpDelete && !line.IfExists
	}
	op.condition = client.Condition{IfExists: line.IfExists, IfAbsent: line.IfAbsent}
	switch {
	case line.IfVersion == nil:
	case *line.IfVersion == 0:
		op.condition.IfAbsent = true
	default:
		op.condition.IfVersions = []uint64{*line.IfVersion}
	}
	if !op.condition.IsZero() {
		op.options = append(op.options, client.If(op.condition))
	}
}
