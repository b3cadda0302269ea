package ring

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"
)

// Limits of DefaultTTLs. Nodes look through all rules for each write, and keep them in a small file.
const (
	MaxDefaultTTLs           = 64
	MaxDefaultTTLPrefixBytes = 255
)

// DefaultTTL is the time to live of the keys with a prefix, for writes that name none.
type DefaultTTL struct {
	Prefix string
	Millis uint64 // 0: these keys do not expire, although a shorter prefix has a default
}

// DefaultTTLs is a list of rules, sorted by prefix. It is a string, so that Settings stay comparable. Each rule is the
// length of its prefix in one byte, the prefix, and Millis in 8 bytes. The zero value has no rules.
type DefaultTTLs string

const millisBytes = 8

// NewDefaultTTLs returns the list of these rules. It refuses a prefix that is empty, too long or repeated.
func NewDefaultTTLs(rules []DefaultTTL) (DefaultTTLs, error) {
	if len(rules) > MaxDefaultTTLs {
		return "", fmt.Errorf("at most %d prefixes can have a default TTL: remove one", MaxDefaultTTLs)
	}
	rules = slices.SortedFunc(slices.Values(rules), func(a, b DefaultTTL) int { return cmp.Compare(a.Prefix, b.Prefix) })
	var b []byte
	for i, r := range rules {
		switch {
		case r.Prefix == "" || len(r.Prefix) > MaxDefaultTTLPrefixBytes:
			return "", fmt.Errorf("the prefix of a default TTL has %d bytes: give 1 to %d", len(r.Prefix), MaxDefaultTTLPrefixBytes)
		case i > 0 && r.Prefix == rules[i-1].Prefix:
			return "", fmt.Errorf("the prefix %q has two default TTLs", r.Prefix)
		}
		b = binary.BigEndian.AppendUint64(append(append(b, byte(len(r.Prefix))), r.Prefix...), r.Millis)
	}
	return DefaultTTLs(b), nil
}

// All returns the rules in order. It stops at damaged bytes.
func (d DefaultTTLs) All() iter.Seq[DefaultTTL] {
	return func(yield func(DefaultTTL) bool) {
		for rest := string(d); rest != "" && len(rest) > int(rest[0])+millisBytes; {
			end := 1 + int(rest[0])
			if !yield(DefaultTTL{rest[1:end], binary.BigEndian.Uint64([]byte(rest[end : end+millisBytes]))}) {
				return
			}
			rest = rest[end+millisBytes:]
		}
	}
}

// MillisOf returns the default TTL of a key, which is that of its longest prefix with a rule; 0: it has none.
func (d DefaultTTLs) MillisOf(key []byte) (millis uint64) {
	for r := range d.All() { // a longer prefix of the key comes later
		if len(key) >= len(r.Prefix) && string(key[:len(r.Prefix)]) == r.Prefix {
			millis = r.Millis
		}
	}
	return millis
}

// Validate returns an error unless NewDefaultTTLs could have returned d.
func (d DefaultTTLs) Validate() error {
	again, err := NewDefaultTTLs(slices.Collect(d.All()))
	if err == nil && again != d {
		return errors.New("ring: the default TTLs are damaged")
	}
	return err
}
