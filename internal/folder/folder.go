// Package folder groups the keys of a listing into folders. Stores, clients and gateways must agree on this rule.
package folder

import (
	"bytes"

	"github.com/kringdb/kring/ring"
)

// Rule says which keys form folders. With the zero value, none do.
type Rule struct {
	Separator   []byte
	PrefixBytes int // separators within the listing's prefix do not count
}

// Of returns the folder of a key: its beginning, up to and including the first separator after the prefix. It returns
// nil if the key is in no folder. The folder of a folder's name is that name.
func (r Rule) Of(key []byte) []byte {
	if len(r.Separator) == 0 || len(key) < r.PrefixBytes {
		return nil
	}
	at := bytes.Index(key[r.PrefixBytes:], r.Separator)
	if at < 0 {
		return nil
	}
	end := r.PrefixBytes + at + len(r.Separator)
	return key[:end:end]
}

// After returns the start of the range that follows a key and its folder.
func (r Rule) After(key []byte) []byte {
	name := r.Of(key)
	if name == nil {
		return append(bytes.Clone(key), 0)
	}
	for i := len(name) - 1; i >= 0; i-- {
		if name[i] != 0xff {
			return append(name[:i:i], name[i]+1)
		}
	}
	return bytes.Repeat([]byte{0xff}, ring.MaxKeyBytes+1) // sorts above all keys
}

// Before returns the end of the range that precedes a key and its folder.
func (r Rule) Before(key []byte) []byte {
	if name := r.Of(key); name != nil {
		return name
	}
	return key
}
