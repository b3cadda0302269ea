package web

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/go-chi/chi/v5"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/client"
)

// description returns the document that the gateway serves.
func (h *harness) description() *openapi3.T {
	h.t.Helper()
	doc, err := openapi3.NewLoader().LoadFromData(h.do(http.MethodGet, openAPIPath, nil).body)
	require.NoError(h.t, err)
	require.NoError(h.t, doc.Validate(h.t.Context()))
	return doc
}

func TestOpenAPIHasEveryRouteAndCode(t *testing.T) {
	h := start(t)
	doc := h.description()
	var served, described []string
	require.NoError(t, chi.Walk(h.server.mux, func(method, path string, _ http.Handler, _ ...func(http.Handler) http.Handler) error {
		if method != http.MethodHead || strings.HasSuffix(path, "*") { // the document mentions the other HEADs once
			served = append(served, method+" "+strings.Replace(path, "*", "{key}", 1))
		}
		return nil
	}))
	for path, item := range doc.Paths.Map() {
		for method := range item.Operations() {
			described = append(described, method+" "+path)
		}
	}
	require.ElementsMatch(t, served, described, "describe each route in openapi.json")
	require.ElementsMatch(t, errorCodes(), doc.Components.Schemas["Problem"].Value.Properties["code"].Value.Extensions["x-extensible-enum"])
}

// describedCall is an operation of the document, filled with its examples.
type describedCall struct {
	*openapi3.Operation
	method, path string
	query        url.Values
	parameters   []string // all that the query may have
	body         []byte
}

func describeCall(t *testing.T, method, path string, item *openapi3.PathItem) *describedCall {
	c := &describedCall{Operation: item.GetOperation(method), method: method, path: path, query: url.Values{}}
	for _, ref := range slices.Concat(item.Parameters, c.Parameters) {
		switch p := ref.Value; p.In {
		case openapi3.ParameterInPath:
			c.path = strings.Replace(c.path, "{"+p.Name+"}", fmt.Sprint(p.Example), 1)
		case openapi3.ParameterInQuery:
			c.parameters = append(c.parameters, p.Name)
			if p.Example != nil {
				c.query.Set(p.Name, fmt.Sprint(p.Example))
			}
		}
	}
	if c.RequestBody != nil {
		for _, content := range c.RequestBody.Value.Content {
			if content.Example == nil {
				continue
			}
			var err error
			c.body, err = json.Marshal(content.Example)
			require.NoError(t, err)
			if text, ok := content.Example.(string); ok {
				c.body = []byte(text)
			}
		}
	}
	return c
}

// TestOpenAPICalls sends the example of each call, and compares parameters, rights and the answer with the document.
func TestOpenAPICalls(t *testing.T) {
	for path, item := range start(t).description().Paths.Map() {
		for method := range item.Operations() {
			c := describeCall(t, method, path, item)
			t.Run(c.OperationID, func(t *testing.T) {
				h := start(t)
				h.twin.put("a", "1", client.Attributes{})
				if strings.HasPrefix(path, api.OperationsPath) && c.body == nil {
					h.control.operations = []*kringv1.Operation{drainOfN3()}
				}
				require.Equal(t, requiredAccess(method, c.path) == needsNothing, c.Security != nil, "needs no token")
				if strings.HasPrefix(path, "/v1/") && method != http.MethodHead {
					refused := h.do(method, c.path+"?unknown=1", c.body).problem(t)
					_, known, found := strings.Cut(refused.Detail, "here are known ")
					require.True(t, found, refused.Detail)
					require.ElementsMatch(t, strings.Fields(strings.ReplaceAll(known, ",", "")), c.parameters)
				}
				c.checkAnswer(t, h)
			})
		}
	}
}

func (c *describedCall) checkAnswer(t *testing.T, h *harness) {
	r, err := http.NewRequestWithContext(t.Context(), c.method, "http://"+h.address+c.path+"?"+c.query.Encode(), bytes.NewReader(c.body))
	require.NoError(t, err)
	r.Header = http.Header{"Accept": {"application/json"}, "Content-Type": {"application/json"}}
	a, err := http.DefaultClient.Do(r)
	require.NoError(t, err)
	defer a.Body.Close()
	described := c.Responses.Status(a.StatusCode)
	require.NotNil(t, described, a.Status)
	kind := a.Header.Get("Content-Type")
	if kind == "" || c.method == http.MethodHead {
		require.Empty(t, described.Value.Content)
		return
	}
	content := described.Value.Content.Get(kind)
	require.NotNil(t, content, kind)
	if kind == "application/json" {
		var body any
		require.NoError(t, json.NewDecoder(a.Body).Decode(&body))
		require.NoError(t, content.Schema.Value.VisitJSON(body))
	}
}

// TestOpenAPISchemas compares each schema with the Go type that the gateway encodes or decodes.
func TestOpenAPISchemas(t *testing.T) {
	type (
		Probe healthView
		Index indexView
		Plan  api.Preview
		Keys  struct {
			api.Keys
			api.KeyCount
		}
	)
	schemas := start(t).description().Components.Schemas
	seen := map[*openapi3.Schema]bool{}
	for _, v := range []any{
		Probe{}, Index{}, Keys{}, api.Problem{}, api.Deleted{}, api.BatchLine{}, api.BatchAnswer{}, api.BatchTotal{}, api.Change{},
		api.Cluster{}, api.Members{}, api.Ring{}, api.Location{}, api.Copies{}, api.Busy{}, api.Usage{}, api.Check{}, api.Events{},
		api.Offline{}, api.Overrides{}, api.Overridden{}, api.Tokens{}, api.TokenRequest{},
		api.OperationRequest{}, api.Operations{}, Plan{},
		api.Rebalance{}, api.DefaultTTLs{}, api.Sidelined{}, api.Primaries{}, api.PrimariesRequest{}, api.Elements{},
	} {
		name := reflect.TypeOf(v).Name()
		require.NotNil(t, schemas[name], name)
		compareSchema(t, name, reflect.TypeOf(v), schemas[name].Value, seen)
	}
	for name, schema := range schemas {
		require.True(t, seen[schema.Value], "add the type of %s to this test", name)
	}
}

func compareSchema(t *testing.T, where string, goType reflect.Type, s *openapi3.Schema, seen map[*openapi3.Schema]bool) {
	seen[s] = true
	switch kind := goType.Kind(); {
	case goType == reflect.TypeFor[json.RawMessage]():
		require.Nil(t, s.Type, where)
	case goType == reflect.TypeFor[time.Time]():
		require.Equal(t, "date-time", s.Format, where)
	case kind == reflect.Pointer:
		compareSchema(t, where, goType.Elem(), s, seen)
	case kind == reflect.Slice:
		require.NotNil(t, s.Items, where)
		compareSchema(t, where, goType.Elem(), s.Items.Value, seen)
	case kind == reflect.Struct:
		fields := jsonFieldsOf(goType)
		require.ElementsMatch(t, slices.Collect(maps.Keys(fields)), slices.Collect(maps.Keys(s.Properties)), where)
		for name, f := range fields {
			if strings.Contains(f.Tag.Get("json"), ",omit") {
				require.NotContains(t, s.Required, name, where)
			}
			compareSchema(t, where+"."+name, f.Type, s.Properties[name].Value, seen)
		}
	default:
		names := map[reflect.Kind]string{reflect.String: "string", reflect.Bool: "boolean", reflect.Float64: "number", reflect.Map: "object"}
		require.True(t, s.Type.Is(cmp.Or(names[kind], "integer")), where)
	}
}

// jsonFieldsOf returns the fields of a struct by their names in JSON, including those of embedded structs.
func jsonFieldsOf(goType reflect.Type) map[string]reflect.StructField {
	if goType.Kind() == reflect.Pointer {
		goType = goType.Elem()
	}
	fields := map[string]reflect.StructField{}
	for f := range goType.Fields() {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); f.Anonymous {
			maps.Copy(fields, jsonFieldsOf(f.Type))
		} else {
			fields[name] = f
		}
	}
	return fields
}
