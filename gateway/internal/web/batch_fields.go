package web

import (
	"reflect"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// opSet is a set of operations.
type opSet uint

const (
	onPut    opSet = 1 << client.OpPut
	onGet    opSet = 1 << client.OpGet
	onDelete opSet = 1 << client.OpDelete
	onIncr   opSet = 1 << client.OpIncr
	onCheck  opSet = 1 << client.OpCheck
	onTouch  opSet = 1 << client.OpTouch
	onPrefix opSet = 1 << client.OpDeletePrefix
	onKey          = onPut | onGet | onDelete | onIncr | onCheck | onTouch
)

// lineFields says which operations take each field of a line: those where it has its effect, and those whose result it could not
// change. The others refuse it.
//
// A line with a version may come from a listing, with an op added. Its attributes and its expiry then only describe that version.
var lineFields = []struct {
	given     func(*api.BatchLine) bool
	ops       opSet
	describes bool // a listing has the field
	refusal   string
}{
	{func(l *api.BatchLine) bool { return l.Key != "" || l.KeyBase64 != "" }, onKey, false, "delete_prefix takes prefix in place of key"},
	{func(l *api.BatchLine) bool { return l.Prefix != "" || l.PrefixBase64 != "" }, onPrefix, false, "prefix is for delete_prefix only"},
	{func(l *api.BatchLine) bool { return given(l.Value) || l.ValueBase64 != nil }, onPut, false, "value is for put only"},
	{func(l *api.BatchLine) bool { return l.By != nil }, onIncr, false, "by is for incr only"},
	{func(l *api.BatchLine) bool { return given(l.TTL) }, onPut | onIncr | onTouch, false, "ttl is for put, incr and touch"},
	{
		func(l *api.BatchLine) bool { return l.IfVersion != nil || l.IfExists || l.IfAbsent },
		onKey &^ onGet, false, "conditions are for put, delete, incr, touch and check",
	},
	{func(l *api.BatchLine) bool { return l.Version != 0 }, onKey, false, "version is for the line of one key"},
	{func(l *api.BatchLine) bool { return l.Expires != nil && !l.Expires.IsZero() }, onPut | onGet, true, "expires is for put only; incr and touch take ttl"},
	{
		func(l *api.BatchLine) bool {
			return len(l.ContentType)+len(l.ContentEncoding)+len(l.Meta)+len(l.MetaBase64) > 0
		},
		(onKey | onPrefix) &^ (onIncr | onTouch), true, "only put stores content_type, content_encoding and meta",
	},
	{func(l *api.BatchLine) bool { return l.Complete || l.Keys != 0 }, 0, false, "complete and keys are for the last line of a listing, which has no other field"},
}

// checkFields refuses a line if its operation would ignore a field, and so do something else than the line asks for.
func checkFields(kind client.OpKind, line *api.BatchLine) error {
	for i := range lineFields {
		if f := &lineFields[i]; f.ops&(1<<kind) == 0 && f.given(line) && (!f.describes || line.Version == 0) {
			return kverr.New(kverr.BadRequest, f.refusal)
		}
	}
	return nil
}

// endsListing reports whether a line is the summary of a listing, and nothing else.
func endsListing(line *api.BatchLine) bool {
	if !line.Complete {
		return false
	}
	rest := *line
	rest.Complete, rest.Keys = false, 0
	return reflect.ValueOf(rest).IsZero()
}
