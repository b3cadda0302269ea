package node

import (
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// addDefaultTTLs gives the writes of a request that name no expiry the default TTL of their prefix. The log then has the
// resulting time, so followers and later primaries need not know the rules. As with any TTL, an increment uses it only for
// a new key.
func (n *Node) addDefaultTTLs(req *kringv1.Request) {
	t := n.table.Load()
	if t == nil || t.Settings.DefaultTTLs == "" {
		return
	}
	rules := t.Settings.DefaultTTLs
	stores := req.Op == kringv1.Op_OP_PUT || req.Op == kringv1.Op_OP_INCREMENT
	if stores && !req.NoDefaultTtl && req.TtlMillis == 0 && req.Attributes.GetExpiresUnixMillis() == 0 {
		req.TtlMillis = rules.MillisOf(req.Key)
	}
	for _, p := range req.Parts {
		if p.Op == kringv1.Op_OP_PUT && !p.NoDefaultTtl && p.TtlMillis == 0 && p.Attributes.GetExpiresUnixMillis() == 0 {
			p.TtlMillis = rules.MillisOf(p.Key)
		}
	}
}
