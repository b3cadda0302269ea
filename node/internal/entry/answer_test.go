package entry_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
)

func TestAnswer(t *testing.T) {
	i := &entry.Idempotency{Key: []byte("i"), Hash: []byte("12345678"), Answer: make([]byte, entry.MaxAnswerBytes)}
	e := entry.Entry{Op: entry.OpPut, Key: []byte("k"), Value: []byte("value"), Idempotency: i}
	encoded := entry.Encode(nil, &e)
	var decoded entry.Entry
	require.NoError(t, entry.Decode(encoded, &decoded))
	require.Equal(t, e, decoded)
	require.Equal(t, "value", string(encoded[e.ValueOffset():][:len(e.Value)]))

	e.Value = make([]byte, entry.MaxValueBytes)
	require.ErrorContains(t, e.Validate(), "with the answer")
	e.Value, i.Answer = nil, append(i.Answer, 0)
	require.ErrorContains(t, e.Validate(), "answer of")
}
