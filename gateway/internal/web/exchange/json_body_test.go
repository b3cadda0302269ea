package exchange

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/kringdb/kring/gateway/api"
)

// TestJSONErrorsNameAFormThatWorks gives each field of each request every kind of JSON value.
func TestJSONErrorsNameAFormThatWorks(t *testing.T) {
	forms := map[string]string{
		"text in double quotes": `"a"`, "true or false": "true", "a whole number": "1", "a list": "[]",
		"an object":               "{}",
		"a time in double quotes": `"2030-01-01T00:00:00Z"`,
	}
	kinds := map[string]string{
		`"a"`: "text", "true": "true or false", "7": "number", "-1.5": "number", "[]": "a list", "{}": "an object",
	}
	for _, request := range []any{
		api.BatchLine{}, api.TokenRequest{}, api.OperationRequest{}, api.Limits{}, api.PrimariesRequest{},
	} {
		typ := reflect.TypeOf(request)
		for field := range typ.Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			decode := func(value string) error {
				return DecodeJSON(fmt.Appendf(nil, `{%q:%s}`, name, value), reflect.New(typ).Interface(), "{}")
			}
			for value, kind := range kinds {
				err := decode(value)
				if err == nil || field.Type == reflect.TypeFor[json.RawMessage]() {
					continue
				}
				wanted, got, _ := strings.Cut(strings.Replace(err.Error(), " is not ", " must be ", 1), ", and is ")
				works := false
				for form, example := range forms {
					works = works || strings.Contains(wanted, "must be "+form) && decode(example) == nil
				}
				assert.True(t, works, "%s: %s: %v", name, value, err)
				assert.True(t, got == "" || strings.Contains(got, kind), "%s: %s: %v", name, value, err)
				if strings.Contains(got, "leave out the quotes") {
					assert.True(t, decode("1") == nil || decode("true") == nil, "%s: %v", name, err)
				}
			}
		}
	}
}

func TestJSONErrorsNameANestedField(t *testing.T) {
	for body, want := range map[string]string{
		`{"meta":{"a":1}}`:       "meta.a must be text in double quotes, and is a number",
		`{"if_version":-1}`:      "if_version must be a whole number, 0 or more, and is the number -1",
		`{"expires":"tomorrow"}`: `"tomorrow" is not a time in double quotes`,
		`7`:                      "the body is a number",
	} {
		assert.ErrorContains(t, DecodeJSON([]byte(body), new(api.BatchLine), "{}"), want)
	}
	assert.ErrorContains(t, DecodeJSON([]byte(`{"read":[1]}`), new(api.TokenRequest), "{}"), "read.0 must be text")
}
