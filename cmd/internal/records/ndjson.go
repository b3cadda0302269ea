package records

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/kringdb/kring/cmd/internal/records/cells"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/jsontext"
	"github.com/kringdb/kring/internal/tree"
)

// maxLineBytes is the longest line of JSON, in which an escape such as \u0000 counts as one byte: the largest value in
// base64, and its key and attributes.
const maxLineBytes = cells.MaxCellBytes/3*4 + 256<<10

// ndjsonReader reads one JSON object from each line.
type ndjsonReader struct {
	*Options
	wholeLine bool // the value is the line
	source    *bufio.Reader
	longLine  []byte // holds a line that is longer than the buffer
	line      int
	listing   listingCheck
	members   memberReader

	omitsFields bool // a line has had a field that is not stored
}

func newNDJSONReader(from *bufio.Reader, o *Options, crEndsRow bool) *ndjsonReader {
	if crEndsRow {
		from = bufio.NewReaderSize(&crToLFReader{from}, bufferBytes)
	}
	// An export stays an export with --whole-row, as in earlier releases.
	return &ndjsonReader{Options: o, wholeLine: o.WholeRow && o.Key != "key", source: from}
}

// crToLFReader turns carriage returns into line ends. JSON has none inside of values.
type crToLFReader struct{ from io.Reader }

func (r *crToLFReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	for i := range p[:n] {
		if p[i] == '\r' {
			p[i] = '\n'
		}
	}
	return n, err
}

// readLine returns the next line. It is valid until the next call.
func (n *ndjsonReader) readLine() ([]byte, error) {
	n.line++
	n.longLine = n.longLine[:0]
	for size := 0; ; {
		part, err := n.source.ReadSlice('\n')
		if err == nil && len(n.longLine) == 0 {
			return part, nil
		}
		size += len(part) - 5*bytes.Count(part, []byte(`\u`))
		if size > maxLineBytes {
			return nil, fmt.Errorf("line %d has over %d bytes, more than any value: write one object on each line", n.line, maxLineBytes)
		}
		n.longLine = append(n.longLine, part...)
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
		case errors.Is(err, io.EOF) && len(n.longLine) > 0:
			return n.longLine, nil
		default:
			return n.longLine, err
		}
	}
}

func (n *ndjsonReader) next() (Record, error) {
	for {
		text, err := n.readLine()
		if errors.Is(err, io.EOF) {
			return Record{}, cmp.Or(n.listing.checkEnd(), err)
		}
		if err != nil {
			return Record{}, err
		}
		text = bytes.TrimPrefix(text, []byte("\ufeff")) // where files were joined
		if text = bytes.TrimSpace(text); len(text) == 0 {
			continue
		}
		r, err := n.parseRecord(text)
		if cap(n.longLine) > 16*bufferBytes {
			n.longLine = nil
		}
		if errors.Is(err, errSummary) {
			continue
		}
		return r, err
	}
}

// errorf returns an error that names the line.
func (n *ndjsonReader) errorf(format string, args ...any) error {
	return fmt.Errorf("line %d "+format, append([]any{n.line}, args...)...)
}

const exampleLine = `{"key":"a","value":"1"}`

// field is a field that a line may have.
type field int

const (
	fieldUnknown field = iota
	fieldKey
	fieldKeyBase64
	fieldValue
	fieldValueBase64
	fieldContentType
	fieldContentEncoding
	fieldMeta
	fieldTTL
	fieldExpires
	fieldOp
	fieldBy
	fieldIfVersion
	fieldIfExists
	fieldIfAbsent
	fieldVersion
	fieldBytes
	fieldError // marks a listing that is not complete
	fieldMetaBase64
	fieldComplete // appears in the last line of a listing with a summary
	fieldKeys     // appears in the same line, and in the first and the last line of an export
	fieldCount
)

var fieldNames = [fieldCount]string{
	"", "key", "key_base64", "value", "value_base64", "content_type", "content_encoding", "meta", "ttl", "expires", "op", "by",
	"if_version", "if_exists", "if_absent", "version", "bytes", "error", "meta_base64",
	"complete", "keys",
}

var fieldsByName = func() map[string]field {
	all := make(map[string]field, fieldCount)
	for f := fieldKey; f < fieldCount; f++ {
		all[fieldNames[f]] = f
	}
	return all
}()

// field returns the meaning of a name. Gateways ignore its case.
func (n *ndjsonReader) field(name []byte) field {
	switch {
	case string(name) == n.Key:
		return fieldKey
	case n.wholeLine:
		return fieldUnknown
	case string(name) == n.Value:
		return fieldValue
	}
	if f, ok := fieldsByName[string(name)]; ok {
		return f
	}
	return fieldsByName[strings.ToLower(string(name))]
}

// parsedLine is a line with its fields. Those that are missing or null are nil.
type parsedLine struct {
	fields       [fieldCount][]byte
	unknownField []byte // name of a field that has no meaning
	needsRewrite bool   // the gateway would not take the line as it is
}

// permanentEnd ends the line of a key to which no default TTL applies.
const permanentEnd = `,"ttl":"` + api.NoTTL + "\"}\n"

// isPermanentKey reports whether the line describes a stored key that never expires. Exports and listings give each key
// its size, and omit expires. A line that a user has written gets the default TTL of its prefix, as a put does.
func (o *parsedLine) isPermanentKey() bool {
	f := &o.fields
	return f[fieldBytes] != nil && f[fieldExpires] == nil && f[fieldTTL] == nil && !o.isWithdrawal()
}

// isWithdrawal reports whether an export has written the line, because a key was deleted after it had been listed.
func (o *parsedLine) isWithdrawal() bool {
	f := &o.fields
	return string(f[fieldOp]) == `"delete"` && string(f[fieldBytes]) == "0" && f[fieldVersion] == nil &&
		f[fieldIfVersion] == nil && f[fieldValue] == nil
}

var toRawURLAlphabet = strings.NewReplacer("+", "-", "/", "_", "=", "")

// partValue returns the value of a line that is a part of a collection. It returns nil for any other line, and for a
// value that the gateway will refuse.
func (o *parsedLine) partValue() []byte {
	f := &o.fields
	if t := string(f[fieldContentType]); t != `"`+tree.PartType+`"` && t != `"`+tree.LastPartType+`"` {
		return nil
	}
	quoted := f[fieldValue]
	if quoted == nil {
		quoted = f[fieldValueBase64]
	}
	if !bytes.HasPrefix(quoted, []byte(`"`)) {
		return nil
	}
	value, err := jsontext.Unquote(quoted)
	if err == nil && f[fieldValue] == nil {
		value, err = base64.RawURLEncoding.DecodeString(toRawURLAlphabet.Replace(string(value)))
	}
	if err != nil {
		return nil
	}
	return value
}

// hasOwnFieldNames reports whether the user has named the field of the key or that of the value.
func (n *ndjsonReader) hasOwnFieldNames() bool { return n.Key != "key" || n.Value != "value" }

func (n *ndjsonReader) parseRecord(text []byte) (Record, error) {
	o := parsedLine{needsRewrite: n.Prefix != "" || n.hasOwnFieldNames()}
	repeated := fieldUnknown
	err := n.members.forEach(text, func(quotedName, value []byte) error {
		name, err := jsontext.Unquote(quotedName)
		switch f := n.field(name); {
		case f == fieldUnknown:
			o.unknownField = name
		case o.fields[f] != nil:
			repeated = f
		case string(value) == "null":
			o.needsRewrite = true
		default:
			o.fields[f] = value
		}
		return err
	})
	switch {
	case err != nil:
		err = n.invalidLineError(text)
	case repeated != fieldUnknown:
		err = n.errorf("has the field %s twice: leave one of them", displayText(fieldNames[repeated]))
	case !n.wholeLine:
		err = n.check(&o)
	}
	if err != nil {
		return Record{}, err
	}
	key, err := n.key(&o)
	if err != nil {
		return Record{}, err
	}
	r := Record{Line: n.line, KeyHash: hashKey(key), key: key}
	if n.hasOwnFieldNames() && !n.listing.isOpen() && string(o.fields[fieldKeys]) != "0" {
		o.fields[fieldKeys] = nil // a field of the user, and not the end of an export
	}
	isPart := string(o.fields[fieldContentType]) == `"`+tree.PartType+`"`
	if err := n.listing.addRecord(n.line, o.fields[fieldKeys], isPart); err != nil {
		return Record{}, err
	}
	if err := n.listing.checkPart(n.line, o.partValue()); err != nil {
		return Record{}, err
	}
	switch {
	case n.wholeLine:
		r.Text = AppendKey(append(make([]byte, 0, len(text)+len(key)+64), '{'), key)
		r.Text = append(append(r.Text, `,"content_type":"application/json","value":`...), text...)
		r.Text = append(r.Text, "}\n"...)
	case o.needsRewrite:
		r.Text, err = n.rewriteLine(&o, key, len(text))
	default:
		r.Text = append(append(make([]byte, 0, len(text)+len(permanentEnd)), text...), '\n')
	}
	if err == nil && o.isPermanentKey() {
		r.Text = append(r.Text[:len(r.Text)-len("}\n")], permanentEnd...)
	}
	return r, err
}

// check checks what the gateway cannot check: whether the line is meant to be imported.
func (n *ndjsonReader) check(o *parsedLine) error {
	f := &o.fields
	op := string(f[fieldOp])
	switch {
	case f[fieldComplete] != nil && f[fieldKey] == nil && f[fieldKeyBase64] == nil:
		return cmp.Or(n.listing.addSummary(n.line, f[fieldKeys]), errSummary)
	case f[fieldError] != nil:
		return n.errorf("says that this listing is not complete (%s): make it again, for example with kring export", displayText(string(f[fieldError])))
	case o.isWithdrawal():
		return nil
	case op != "" && op != `"put"` && op != `""`, f[fieldIfVersion] != nil, string(f[fieldIfAbsent]) == "true", string(f[fieldIfExists]) == "true":
		return n.errorf("has an op or a condition: import only stores values; send such lines to POST %s", api.BatchPath)
	case exportFields[string(o.unknownField)] != "":
		return n.errorf("has the field %s, as the keys of %s have, whose values are base64: import the whole export unchanged. "+
			"If the line is not from there, remove the field", displayText(string(o.unknownField)), exportFields[string(o.unknownField)])
	case o.unknownField != nil && n.hasOwnFieldNames(): // as with the columns of a table
		if !n.omitsFields {
			n.Notice(fmt.Sprintf("not stored: the field %s, and other fields that import does not know "+
				"(--whole-row stores all)", displayText(string(o.unknownField))))
		}
		n.omitsFields = true
	case o.unknownField != nil:
		return n.errorf("has the field %s, which import does not know: remove it, name the fields of the key and the value with --key and --value, "+
			"or store whole lines with --whole-row and a --key other than key", displayText(string(o.unknownField)))
	}
	if f[fieldValue] == nil && f[fieldValueBase64] == nil {
		return n.errorf(`has no value: an empty one is "value":""`)
	}
	if value := f[fieldValue]; len(value) > shortLineBytes && value[0] == '"' && bytes.IndexByte(value, '\\') >= 0 {
		o.needsRewrite = true
	}
	return nil
}

// shortLineBytes is a length up to which every gateway accepts a line, however its value is written.
const shortLineBytes = 64 << 10

// key returns the key of a line, with the prefix.
func (n *ndjsonReader) key(o *parsedLine) ([]byte, error) {
	text, encoded := o.fields[fieldKey], o.fields[fieldKeyBase64]
	if text != nil && encoded != nil {
		return nil, n.errorf("has key and key_base64: leave one of them")
	}
	quotedKey := text
	if text == nil {
		quotedKey = encoded
	}
	switch {
	case quotedKey == nil:
		return nil, n.errorf("has no field %s: name the field of the key with --key", displayText(n.Key))
	case quotedKey[0] != '"' && n.wholeLine && quotedKey[0] != '{' && quotedKey[0] != '[': // many programs number their records
		return append([]byte(n.Prefix), quotedKey...), nil
	case quotedKey[0] != '"':
		return nil, n.errorf("has a key that is not text: write it in quotation marks, such as %s", exampleLine)
	}
	key, err := jsontext.Unquote(quotedKey)
	if err != nil {
		return nil, err
	}
	if encoded != nil {
		key, err = base64.RawURLEncoding.DecodeString(strings.TrimRight(string(key), "="))
		if err != nil {
			return nil, n.errorf("has a key_base64 that is not base64url (RFC 4648): %w", err)
		}
	}
	if len(key) == 0 {
		return nil, n.errorf("has an empty key")
	}
	return append([]byte(n.Prefix), key...), nil
}

// rewriteLine replaces the key and a long value in a line. The other fields keep their text.
func (n *ndjsonReader) rewriteLine(o *parsedLine, key []byte, size int) ([]byte, error) {
	text := AppendKey(append(make([]byte, 0, size+len(n.Prefix)+64), '{'), key)
	for f := fieldValue; f < fieldCount; f++ {
		value := o.fields[f]
		if value == nil {
			continue
		}
		text = append(text, ',')
		if f == fieldValue && len(value) > shortLineBytes && value[0] == '"' {
			decoded, err := jsontext.Unquote(value)
			if err != nil {
				return nil, err
			}
			text = AppendValue(text, decoded)
			continue
		}
		text = append(append(append(append(text, '"'), fieldNames[f]...), `":`...), value...)
	}
	return append(text, "}\n"...), nil
}

// invalidLineError explains a line that memberReader has refused.
func (n *ndjsonReader) invalidLineError(text []byte) error {
	if !utf8.Valid(text) {
		return n.errEncoding(n.line)
	}
	if text[0] == '{' && json.Valid(text) { // the only other fault that version 1 of encoding/json accepts
		return n.errorf(`has half of a surrogate pair, such as \ud83d alone, which is no character: ` +
			"correct it, or write the bytes in key_base64 or value_base64")
	}
	if len(text) <= 2 && n.line == 1 {
		return errors.New("line 1 is not a whole JSON object: write one object on each line, for example with: jq -c . FILE")
	}
	var o map[string]json.RawMessage
	why := json.Unmarshal(text, &o)
	if why == nil {
		why = errors.New("it begins with " + displayText(string(text[:min(len(text), 10)])))
	}
	err := n.errorf("is not a JSON object such as %s: %w", exampleLine, why)
	if n.listing.isOpen() {
		err = fmt.Errorf("%w. The export has failed or was cut: export the keys again", err)
	} else if n.line == 1 && n.Format == Auto {
		err = fmt.Errorf("%w. If the file is a table, use --format csv", err)
	}
	return err
}
