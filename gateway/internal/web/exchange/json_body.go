package exchange

import (
	"bytes"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/proto/kverr"
)

// maxJSONDepth is the limit of encoding/json.
const maxJSONDepth = 10000

// requestOptions refuse unknown fields, because the client expects every field to have an effect. As in version 1 of
// encoding/json, a name may have any case, and may be repeated.
var requestOptions = json.JoinOptions(jsonv1.DefaultOptionsV1(), json.RejectUnknownMembers(true),
	jsonv1.ReportErrorsWithLegacySemantics(false))

var lineOptions = json.JoinOptions(requestOptions, jsontext.AllowInvalidUTF8(false))

// UnmarshalBody decodes one JSON object. ExplainJSON explains its errors.
func UnmarshalBody(text []byte, into any) error { return json.Unmarshal(text, into, requestOptions) }

// UnmarshalLine is UnmarshalBody for keys and values: it also refuses half of a surrogate pair.
func UnmarshalLine(text []byte, into any) error { return json.Unmarshal(text, into, lineOptions) }

// DecodeJSON decodes a body with one JSON object.
func DecodeJSON(body []byte, into any, example string) error {
	text, err := parse.Text(body)
	if err != nil {
		return kverr.Newf(kverr.BadRequest, "the body is no text: %v", err)
	}
	text = bytes.TrimSpace(text)
	if len(text) == 0 {
		return kverr.Newf(kverr.BadRequest, "the body is empty: send JSON such as %s", example)
	}
	if err := UnmarshalBody(text, into); err != nil {
		return kverr.New(kverr.BadRequest, ExplainJSON(err, text, into, example))
	}
	return checkElements(text)
}

// checkElements refuses null in a list of valid JSON. It would become an empty element, which may stand for everything.
func checkElements(text []byte) error {
	decoder := jsontext.NewDecoder(bytes.NewReader(text), requestOptions)
	for token, err := decoder.ReadToken(); err == nil; token, err = decoder.ReadToken() {
		parent, _ := decoder.StackIndex(decoder.StackDepth())
		if token.Kind() == jsontext.KindNull && parent == jsontext.KindBeginArray {
			return kverr.Newf(kverr.BadRequest, "%s is null: leave it out", fieldName(decoder.StackPointer()))
		}
	}
	return nil
}

func fieldName(p jsontext.Pointer) string { return strings.ReplaceAll(string(p[1:]), "/", ".") }

// ExplainJSON says what to change in the body, without the terms of package json.
func ExplainJSON(err error, text []byte, into any, example string) string {
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return explainSyntax(syntax, text, example)
	}
	if date, ok := errors.AsType[*time.ParseError](err); ok {
		return fmt.Sprintf("%.100q is not %s", date.Value, timeForm)
	}
	wrong, ok := errors.AsType[*json.SemanticError](err)
	switch {
	case !ok:
		return "the body is not what this call takes: send JSON such as " + example
	case errors.Is(err, json.ErrUnknownName):
		return fmt.Sprintf("%q is not a field of this call: send some of %s",
			wrong.JSONPointer.LastToken(), strings.Join(jsonFields(reflect.TypeOf(into)), ", "))
	case wrong.JSONPointer == "":
		return fmt.Sprintf("the body is %s: send a JSON object such as %s", describeValue(wrong), example)
	}
	field := fieldName(wrong.JSONPointer)
	why := fmt.Sprintf("%s must be %s, and is %s", field, describeType(wrong.GoType), describeValue(wrong))
	zero := reflect.Zero(wrong.GoType)
	if wrong.JSONKind == jsontext.KindString && (zero.Kind() == reflect.Bool || zero.CanInt() || zero.CanUint()) {
		why += ": leave out the quotes"
	}
	return why
}

func explainSyntax(err *jsontext.SyntacticError, text []byte, example string) string {
	at := min(int(err.ByteOffset), len(text)-1)
	switch why := err.Err.Error(); {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return "the body ends in the middle of its JSON: send all of it, such as " + example
	case bytes.IndexByte(text[:min(len(text), 2)], 0) >= 0:
		return "the body has zero bytes, as UTF-16 without a byte-order mark has: send UTF-8"
	case strings.Contains(why, "max depth"):
		return fmt.Sprintf("the body has more than %d JSON lists or objects inside each other: "+
			"send the value in value_base64", maxJSONDepth)
	case strings.Contains(why, "surrogate pair"):
		return `the body has half of a surrogate pair, such as \ud83d alone, which is no character: ` +
			"send other bytes in key_base64 and value_base64"
	case strings.Contains(why, "after top-level value"):
		return "there is more after the JSON object: send one object"
	}
	before := text[:at]
	line, column := bytes.Count(before, []byte("\n")), utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:])
	r, _ := utf8.DecodeRune(text[at:])
	return fmt.Sprintf("the body is not valid JSON: %q is not expected in line %d, column %d; send JSON such as %s",
		r, line+1, column+1, example)
}

// describeValue describes the value that a field has refused.
func describeValue(err *json.SemanticError) string {
	switch err.JSONKind {
	case jsontext.KindString:
		return "text"
	case jsontext.KindTrue, jsontext.KindFalse:
		return "true or false"
	case jsontext.KindNumber:
		if len(err.JSONValue) == 0 {
			return "a number"
		}
		return "the number " + string(err.JSONValue)
	case jsontext.KindBeginArray:
		return "a list"
	default:
		return "an object"
	}
}

const timeForm = `a time in double quotes, such as "2030-01-01T00:00:00Z" (RFC 3339)`

// describeType describes the type of a field.
func describeType(t reflect.Type) string {
	if t == reflect.TypeFor[time.Time]() {
		return timeForm
	}
	switch t.Kind() {
	case reflect.String:
		return "text in double quotes"
	case reflect.Bool:
		return "true or false"
	case reflect.Uint32:
		return "a whole number from 0 to 4294967295"
	case reflect.Uint64:
		return "a whole number, 0 or more"
	case reflect.Int64:
		return "a whole number of 64 bits"
	case reflect.Slice:
		return "a list"
	}
	return "an object"
}

// jsonFields returns the names of a request's fields, and of the fields of the objects in its lists.
func jsonFields(t reflect.Type) []string {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return nil
	}
	var names []string
	for i := range t.NumField() {
		field := t.Field(i)
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" {
			names = append(names, name)
		}
		names = append(names, jsonFields(field.Type)...)
	}
	return names
}
