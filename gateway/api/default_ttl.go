package api

import (
	"encoding/base64"
	"time"
	"unicode/utf8"

	"github.com/kringdb/kring/ring"
)

// DefaultTTLsPath has the TTLs of writes that name none, by prefix.
const DefaultTTLsPath = "/v1/cluster/default-ttls"

// DefaultTTLs is the answer of every call of DefaultTTLsPath.
type DefaultTTLs struct {
	Rules []DefaultTTL `json:"rules"` // sorted by prefix
}

// DefaultTTL is the rule of one prefix.
type DefaultTTL struct {
	Prefix       string `json:"prefix,omitempty"`
	PrefixBase64 string `json:"prefix_base64,omitempty"` // replaces a Prefix that is not UTF-8
	TTL          string `json:"ttl"`                     // a duration such as "168h0m0s", or NoTTL
}

// DefaultTTLsOf returns the rules of a partition map. Rules is not nil.
func DefaultTTLsOf(rules ring.DefaultTTLs) DefaultTTLs {
	all := DefaultTTLs{Rules: []DefaultTTL{}}
	for r := range rules.All() {
		v := DefaultTTL{Prefix: r.Prefix, TTL: NoTTL}
		if !utf8.ValidString(r.Prefix) {
			v.Prefix, v.PrefixBase64 = "", base64.RawURLEncoding.EncodeToString([]byte(r.Prefix))
		}
		if r.Millis != 0 {
			v.TTL = (time.Duration(r.Millis) * time.Millisecond).String()
		}
		all.Rules = append(all.Rules, v)
	}
	return all
}
