package ringpb

import (
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// FromDefaultTTLs encodes d.
func FromDefaultTTLs(d ring.DefaultTTLs) (rules []*kringv1.DefaultTTL) {
	for r := range d.All() {
		rules = append(rules, &kringv1.DefaultTTL{Prefix: []byte(r.Prefix), Millis: r.Millis})
	}
	return rules
}

// invalidTTLs is a value that DefaultTTLs.Validate refuses, and that has no rules.
const invalidTTLs ring.DefaultTTLs = "\xff"

// ToDefaultTTLs decodes rules. If they are invalid, so is the result: Settings.Validate reports that.
func ToDefaultTTLs(rules []*kringv1.DefaultTTL) ring.DefaultTTLs {
	var all []ring.DefaultTTL
	for _, r := range rules {
		all = append(all, ring.DefaultTTL{Prefix: string(r.GetPrefix()), Millis: r.GetMillis()})
	}
	d, err := ring.NewDefaultTTLs(all)
	if err != nil {
		return invalidTTLs
	}
	return d
}
