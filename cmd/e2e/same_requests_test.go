package e2e

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
)

// This file generates the requests of TestSameAnswersAsTheRelease from openapi.json.

// trial is a request with keys of its own. Its keys a and b exist, and c does not. The clusters have different versions, so its texts
// have the placeholders of side.prepare.
type trial struct {
	prefix         string
	method, target string
	headers        []string
	body           string
	listed         string // if not empty, the body is the listing of the keys, with this text in place of each {
	query          string // query of that listing
	before         string // method of a request for the key a that comes between the listing and the request
	repeated       bool
	doubled        bool // a parameter appears twice
	ofKeys         bool // its answer depends only on its keys
}

func (tr *trial) String() string {
	text := tr.method + " " + tr.target + "\n" + strings.Join(append(slices.Clone(tr.headers), tr.body), "\n")
	if tr.listed != "" {
		text += fmt.Sprintf("the listing ?%s with %s", tr.query, tr.listed)
	}
	if tr.before != "" {
		text += "\nafter a " + tr.before + " of a"
	}
	if tr.doubled {
		text += "\nwith a repeated parameter"
	}
	if tr.repeated {
		text += "\ntwice"
	}
	return text
}

// route is an operation of openapi.json.
type route struct {
	method, path string
	parameters   []*openapi3.Parameter
	body         *openapi3.RequestBody
}

type generator struct {
	keyRoutes, otherRoutes []route
	parameters             []*openapi3.Parameter // parameters of all routes of keys
	lineFields             map[string]*openapi3.SchemaRef
}

var keyPaths = regexp.MustCompile(`^/v1/(kv|batch|elements|watch)`)

func newGenerator(t *testing.T) *generator {
	t.Helper()
	spec, err := openapi3.NewLoader().LoadFromFile("../../gateway/internal/web/openapi.json")
	require.NoError(t, err)
	g := &generator{lineFields: spec.Components.Schemas["BatchLine"].Value.Properties}
	for _, path := range slices.Sorted(maps.Keys(spec.Paths.Map())) {
		item := spec.Paths.Value(path)
		for _, method := range slices.Sorted(maps.Keys(item.Operations())) {
			op, r := item.GetOperation(method), route{method: method, path: path}
			for _, p := range slices.Concat(item.Parameters, op.Parameters) {
				r.parameters = append(r.parameters, p.Value)
			}
			if op.RequestBody != nil {
				r.body = op.RequestBody.Value
			}
			switch {
			case keyPaths.MatchString(path):
				g.keyRoutes, g.parameters = append(g.keyRoutes, r), append(g.parameters, r.parameters...)
			case r.body == nil || r.body.Content.Get("application/x-protobuf") == nil: // buf checks the calls of backups
				g.otherRoutes = append(g.otherRoutes, r)
			}
		}
	}
	return g
}

// sessionHeaders are the defaults of HTTP sessions, and the headers of an answer that a client passes on.
var sessionHeaders = []string{
	"Kring-Meta-Writer: billing", "Kring-Meta-Writer: billing", "Kring-TTL: 3600", "Content-Type: application/json", "Accept: application/x-ndjson",
	"Accept: */*", "Content-Range: bytes 0-0/1", "Content-Range: bytes 0-0/9", "Cache-Control: no-cache", "Kring-Epoch: 1", "Kring-Node: n1",
	`ETag: "$a"`, "If-Modified-Since: Mon, 01 Jan 2024 00:00:00 GMT", "Request-Timeout: 30", "Idempotency-Key: same",
}

// dice draws the parts of one trial.
type dice struct {
	*rand.Rand
	prefix string
}

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

func oneOf[T any](d dice, all ...T) T { return all[d.IntN(len(all))] }

// value returns a value for a parameter or a field. The schema is enough for a name that it does not know.
func (d dice) value(name string, schema *openapi3.Schema, example any) any {
	if plain, encoded := strings.CutSuffix(name, "_base64"); encoded && plain != "meta" {
		return base64.RawURLEncoding.EncodeToString(fmt.Append(nil, d.value(plain, schema, nil)))
	}
	known := map[string][]any{
		"key": {d.prefix + "a", d.prefix + "a", d.prefix + "b", d.prefix + "c"}, "prefix": {d.prefix}, "start": {d.prefix + "b"}, "end": {d.prefix + "b"},
		"value": {"7", "7", "", "first\u2028second"}, "ttl": {"1h", "1h", 3600, "2h", "none"}, "expires": {"2099-01-01T00:00:00Z"},
		"meta": {map[string]string{"writer": "billing"}, map[string]string{"a": "1", "A": "1"}}, "meta_base64": {map[string]string{"a": "_w"}},
		"content_type": {"text/plain"}, "content_encoding": {"identity"}, "version": {"$a", "$a", "$stale"}, "if_version": {"$a", "$stale", 0},
		"If-Match": {`"$a"`, `"$stale"`, "*"}, "If-None-Match": {`"$a"`, `"$stale"`, "*"}, "If-Range": {`"$a"`}, "Range": {"bytes=0-0"},
		"timeout": {"30s"}, "wait": {"1ms"}, "Idempotency-Key": {"same"},
	}
	switch {
	case known[name] != nil:
		return oneOf(d, known[name]...)
	case example != nil:
		return example
	case len(schema.Enum) > 0:
		return oneOf(d, schema.Enum...)
	case schema.Type.Is("boolean"):
		return !d.oneIn(3)
	case schema.Type.Is("integer"):
		return d.IntN(3)
	}
	return "x"
}

// ofKeys returns the trial with a number for the routes of keys. Batches have the most forms, so they get half of the trials.
func (g *generator) ofKeys(seed uint64, number int) *trial {
	d := dice{rand.New(rand.NewPCG(seed, uint64(number))), fmt.Sprintf("t%d/", number)}
	r := oneOf(d, g.keyRoutes...)
	if d.oneIn(2) {
		r = g.keyRoutes[slices.IndexFunc(g.keyRoutes, func(r route) bool { return r.path == api.BatchPath })]
	}
	tr := g.request(d, &r)
	tr.ofKeys, tr.repeated = true, d.oneIn(3)
	switch {
	case r.path != api.BatchPath:
	case d.oneIn(4):
		tr.listed = oneOf(d, `{`, `{"op":"delete",`, `{"op":"delete",`, `{"op":"get",`, `{"op":"touch","ttl":"1h",`)
		tr.query, tr.before = oneOf(d, "summary=true", "values=true", "summary=true&values=true", ""), oneOf(d, "", "", "DELETE", "PUT")
	default:
		op := oneOf(d, "", "put", "get", "get", "delete", "delete", "incr", "touch", "check", "delete_prefix")
		for range 1 + d.IntN(2) {
			tr.body += g.line(d, op) + "\n"
		}
	}
	if tr.body == "" || r.path != api.BatchPath {
		for i := range tr.headers {
			tr.headers[i] = d.versionsFor(tr.target, tr.headers[i])
		}
	}
	return tr
}

// versionsFor replaces $a in text unless about names the key a. In one cluster, another key could have that version by chance.
func (d dice) versionsFor(about, text string) string {
	path, _, _ := strings.Cut(about, "?")
	if a := d.prefix + "a"; strings.HasSuffix(path, a) || strings.HasSuffix(path, base64.RawURLEncoding.EncodeToString([]byte(a))) {
		return text
	}
	return strings.ReplaceAll(text, "$a", "$stale")
}

// ofCluster returns two trials for each other route.
func (g *generator) ofCluster(seed uint64) (all []*trial) {
	for i := range 2 * len(g.otherRoutes) {
		d := dice{rand.New(rand.NewPCG(seed, uint64(i))), fmt.Sprintf("o%d/", i)}
		all = append(all, g.request(d, &g.otherRoutes[i/2]))
	}
	return all
}

// request returns a request for a route: with its required parameters, some of its others, and some that it does not need.
func (g *generator) request(d dice, r *route) *trial {
	tr, query := &trial{prefix: d.prefix, method: r.method, target: r.path}, []string{}
	add := func(p *openapi3.Parameter) {
		value := fmt.Sprint(d.value(p.Name, p.Schema.Value, p.Example))
		if p.In == "path" && strings.Contains(r.path, "base64") {
			value = base64.RawURLEncoding.EncodeToString([]byte(value))
		}
		for range oneOf(d, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 2) {
			switch p.In {
			case "path":
				tr.target = strings.Replace(tr.target, "{"+p.Name+"}", value, 1)
			case "header":
				tr.doubled = tr.doubled || slices.Contains(tr.headers, p.Name+": "+value)
				tr.headers = append(tr.headers, p.Name+": "+value)
			default:
				tr.doubled = tr.doubled || slices.ContainsFunc(query, func(other string) bool { return strings.HasPrefix(other, p.Name+"=") })
				query = append(query, p.Name+"="+url.QueryEscape(value))
			}
		}
	}
	for _, p := range r.parameters {
		// The prefix keeps the trials apart.
		if p.Required || p.Name == "prefix" || p.Name == "key" && r.path != api.WatchKeysPath || d.oneIn(max(3, len(r.parameters)/2)) {
			add(p)
		}
	}
	if p := oneOf(d, g.parameters...); d.oneIn(5) && p.In != "path" {
		add(p)
	}
	for d.oneIn(2) {
		tr.headers = append(tr.headers, oneOf(d, sessionHeaders...))
	}
	if len(query) > 0 {
		tr.target += "?" + strings.Join(query, "&")
	}
	switch {
	case r.body == nil:
	case r.body.Content.Get("application/octet-stream") != nil:
		tr.body = "7"
	case r.body.Content.Get("application/json") != nil:
		tr.body = jsonOf(r.body.Content.Get("application/json").Example)
	}
	return tr
}

// line returns a line of a batch, with what its operation needs and up to two further fields.
func (g *generator) line(d dice, op string) string {
	needs := map[string][]string{"": {"key", "value"}, "put": {"key", "value"}, "touch": {"key", "ttl"}, "check": {"key", "if_version"}, "delete_prefix": {"prefix"}}
	names, line := needs[op], map[string]any{}
	if names == nil {
		names = []string{"key"}
	}
	for range oneOf(d, 0, 0, 1, 1, 2) {
		names = append(names, oneOf(d, slices.Sorted(maps.Keys(g.lineFields))...))
	}
	for _, name := range names {
		line[name] = d.value(name, g.lineFields[name].Value, nil)
	}
	line["op"] = op
	return strings.NewReplacer(`"$a"`, "$a", `"$stale"`, "$stale").Replace(d.versionsFor(fmt.Sprint(line["key"]), jsonOf(line)))
}

func jsonOf(v any) string {
	text, err := json.Marshal(v)
	if err != nil { // texts, numbers and maps of them always encode
		panic(err)
	}
	return string(text)
}

// comparedCommands run in this order, each with -o json.
var comparedCommands = []string{
	"version", "put c/a 1", "put c/a 2 --if-absent", "put c/b text --ttl 1h", "get c/a", "get c/none", "incr c/a 5", "incr c/b", "touch c/a 1h",
	"touch c/none 1h", "ls c/", "ls c/ --values", "txn put c/x 1 delete c/b", "txn get c/x get c/b", "watch c/x --initial --values --limit 1", "del c/x", "del c/x",
	"del --prefix c/", "locate c/a", "status", "members", "coordinators", "ring", "level", "operations", "operation wait 812", "rebalance",
	"rebalance pause", "rebalance resume", "rebalance limits", "drain n1 --dry-run", "drain n9", "weight n1 150 --dry-run", "replicas 3 --dry-run",
	"default-ttl c/ 1h", "default-ttl", "primaries", "sideline", "groups", "token list",
}
