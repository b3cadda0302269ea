package exchange

import (
	"bytes"
	"encoding/json"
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

// DecodeJSON decodes one JSON object. It refuses unknown fields, because the client expects every field to have an
// effect.
func DecodeJSON(body []byte, into any, example string) error {
	text, err := parse.Text(body)
	if err != nil {
		return kverr.Newf(kverr.BadRequest, "the body is no text: %v", err)
	}
	text = bytes.TrimSpace(text)
	if len(text) == 0 {
		return kverr.Newf(kverr.BadRequest, "the body is empty: send JSON such as %s", example)
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		return kverr.Newf(kverr.BadRequest, "%s", ExplainJSON(err, text, into, example))
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return kverr.New(kverr.BadRequest, "there is more after the JSON object: send one object")
	}
	return nil
}

// ExplainJSON says what to change in the body, without the terms of package json.
func ExplainJSON(err error, text []byte, into any, example string) string {
	var syntax *json.SyntaxError
	var wrong *json.UnmarshalTypeError
	var date *time.ParseError
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return "the body ends in the middle of its JSON: send all of it, such as " + example
	case errors.As(err, &syntax) && strings.Contains(syntax.Error(), "max depth"):
		return fmt.Sprintf("the body has more than %d JSON lists or objects inside each other: send the value in value_base64", maxJSONDepth)
	case errors.As(err, &syntax):
		at := min(max(int(syntax.Offset)-1, 0), len(text)-1)
		before := text[:at]
		r, _ := utf8.DecodeRune(text[at:])
		return fmt.Sprintf("the body is not valid JSON: %q is not expected in line %d, column %d; send JSON such as %s", r,
			bytes.Count(before, []byte("\n"))+1, utf8.RuneCount(before[bytes.LastIndexByte(before, '\n')+1:])+1, example)
	case errors.As(err, &wrong) && wrong.Field == "":
		return fmt.Sprintf("the body is %s: send a JSON object such as %s", jsonKind(wrong.Value), example)
	case errors.As(err, &wrong):
		text := fmt.Sprintf("%s must be %s, and is %s", wrong.Field, describeType(wrong.Type), jsonKind(wrong.Value))
		zero := reflect.Zero(wrong.Type)
		if wrong.Value == "string" && (zero.Kind() == reflect.Bool || zero.CanInt() || zero.CanUint()) {
			text += ": leave out the quotes"
		}
		return text
	case errors.As(err, &date):
		return fmt.Sprintf("%.100q is not %s", date.Value, timeForm)
	}
	if name, unknown := strings.CutPrefix(err.Error(), "json: unknown field "); unknown {
		return fmt.Sprintf("%s is not a field of this call: send some of %s", name, strings.Join(jsonFields(reflect.TypeOf(into)), ", "))
	}
	return "the body is not what this call takes: send JSON such as " + example
}

// jsonKind describes a value for which package json has a name such as "string" or "number 1.5".
func jsonKind(value string) string {
	kind, number, _ := strings.Cut(value, " ")
	switch kind {
	case "string":
		return "text"
	case "bool":
		return "true or false"
	case "number":
		if number == "" {
			return "a number"
		}
		return "the number " + number
	case "array":
		return "a list"
	}
	return "an object"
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
