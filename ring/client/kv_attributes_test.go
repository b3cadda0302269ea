package client

import (
	"testing"

	"github.com/kringdb/kring/proto/kverr"
)

// TestAttributesMustFitHeaders checks that a value with attributes that no header can carry is refused, in single writes and
// in transactions.
func TestAttributesMustFitHeaders(t *testing.T) {
	c, _, _ := cluster(t, Config{}, echo)
	for _, a := range []Attributes{
		{ContentType: "\x1b[31m"}, {ContentEncoding: "a\nb"}, {Metadata: map[string]string{"a b": "1"}}, {Metadata: map[string]string{"": "1"}},
		{Metadata: map[string]string{"a": "\x00"}},
	} {
		_, err := c.Put(t.Context(), []byte("k"), nil, WithAttributes(a))
		requireCode(t, kverr.BadRequest, err)
		_, err = c.Atomic(t.Context(), []Op{{Kind: OpPut, Key: []byte("k"), Options: []Option{WithAttributes(a)}}})
		requireCode(t, kverr.BadRequest, err)
	}
	if _, err := c.Put(t.Context(), []byte("k"), nil, WithAttributes(Attributes{Metadata: map[string]string{"owner": "J\xf6rg\t"}})); err != nil {
		t.Fatal(err)
	}
}
