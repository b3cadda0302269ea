package web

import (
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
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
// change. The others refuse it. An empty field asks for nothing, because typed clients send those for all operations.
var lineFields = []struct {
	given     func(*api.BatchLine) bool
	ops       opSet
	describes bool // in the line of a listing, the field only describes the listed version
	refusal   string
}{
	{func(l *api.BatchLine) bool { return l.Key != "" || l.KeyBase64 != "" }, onKey, false, "delete_prefix takes prefix in place of key"},
	{func(l *api.BatchLine) bool { return l.Prefix != "" || l.PrefixBase64 != "" }, onPrefix, false, "prefix is for delete_prefix only"},
	{hasValue, onPut | onGet, true, "value is for put only"},
	{func(l *api.BatchLine) bool { return l.By != nil && *l.By != 0 }, onIncr | onGet, false, "by is for incr only"},
	{
		func(l *api.BatchLine) bool { return l.ReturnValue },
		onGet | onDelete | onTouch, false, "return_value is for delete and touch",
	},
	{hasTTL, onPut | onIncr | onTouch, false, "ttl is for put, incr and touch"},
	{
		func(l *api.BatchLine) bool { return l.IfVersion != nil || l.IfExists || l.IfAbsent },
		onKey &^ onGet, false, "conditions are for put, delete, incr, touch and check",
	},
	{func(l *api.BatchLine) bool { return l.Version != 0 }, onKey, false, "version is for the line of one key"},
	{
		func(l *api.BatchLine) bool {
			return len(l.ContentType)+len(l.ContentEncoding)+len(l.Meta)+len(l.MetaBase64) > 0
		},
		(onKey | onPrefix) &^ (onIncr | onTouch), true, "only put stores content_type, content_encoding and meta",
	},
	{func(l *api.BatchLine) bool { return l.Complete }, 0, false, "complete is for the last line of a listing, which has no key"},
}

func hasValue(l *api.BatchLine) bool {
	return isPresent(l.Value) && string(l.Value) != `""` || l.ValueBase64 != nil && *l.ValueBase64 != ""
}

func hasTTL(l *api.BatchLine) bool {
	text := ttlText(l)
	return isPresent(l.TTL) && text != "" && text != "0" && !strings.EqualFold(text, api.NoTTL)
}

// isFromListing reports whether a line comes from a listing, with an op added.
func isFromListing(l *api.BatchLine) bool { return l.Version != 0 || l.Bytes != 0 }

// checkFields refuses a line if its operation would ignore a field, and so do something else than the line asks for.
func checkFields(kind client.OpKind, line *api.BatchLine) error {
	for i := range lineFields {
		if f := &lineFields[i]; f.ops&(1<<kind) == 0 && f.given(line) && (!f.describes || !isFromListing(line)) {
			return kverr.New(kverr.BadRequest, f.refusal)
		}
	}
	return nil
}

// A client may send both ttl and the expires that it has computed from it. They agree within a hundredth of the TTL, or within
// minExpiryTolerance, which covers the way of the request.
const minExpiryTolerance = 2 * time.Second

// setExpires sets the time of expiry of a write without a TTL. It refuses a line whose ttl contradicts expires. setTTL
// must have run.
func (op *lineOp) setExpires(line *api.BatchLine) error {
	isPermanentTouch := op.kind == client.OpTouch && strings.EqualFold(ttlText(line), api.NoTTL)
	switch {
	case !hasExpires(line) || (onPut|onIncr|onTouch)&(1<<op.kind) == 0:
		return nil
	case op.kind == client.OpIncr && line.Version != 0 && line.IfVersion == nil: // it cannot create the key
		return nil
	case op.ttl == 0 && !isPermanentTouch: // for other writes, ttl "none" only exempts from a default TTL
		op.options = append(op.options, client.ExpiresAt(*line.Expires))
		if op.kind == client.OpPut { // an import must accept any time that a key has had
			return nil
		}
		return exchange.CheckExpires(*line.Expires)
	case isFromListing(line):
		return nil
	case op.ttl > 0 && (time.Until(*line.Expires)-op.ttl).Abs() <= max(op.ttl/100, minExpiryTolerance):
		return nil
	}
	return kverr.New(kverr.BadRequest, "ttl and expires differ: give one, not both")
}

func hasExpires(l *api.BatchLine) bool { return l.Expires != nil && !l.Expires.IsZero() }

// endsListing reports whether a line is the summary of a listing. A script may have edited it like all other lines. It then has an op
// without a key, or a key without an op and a value.
func endsListing(l *api.BatchLine) bool {
	targetless := l.Key == "" && l.KeyBase64 == "" && l.Prefix == "" && l.PrefixBase64 == ""
	return l.Complete && (targetless || l.Op == "" && !isPresent(l.Value) && l.ValueBase64 == nil)
}
