package entry_test

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// entriesOfARun returns a prepare, a decide, a resolve and a forget.
func entriesOfARun() []entry.Entry {
	id := entry.RunID{Home: 1, Epoch: 2, Number: 3}
	put := entry.Entry{Op: entry.OpPut, Key: []byte("k"), Value: []byte("v")}
	all := []entry.Entry{
		{Op: entry.OpPrepare, Run: &entry.Run{
			ID: id, Slot: 4, Age: entry.Age{Millis: 5, Home: 1, Number: 6}, Held: []entry.Entry{put, {Op: entry.OpNoop, Key: []byte("c")}},
		}},
		{
			Op: entry.OpDecide, Request: entry.RequestID{9}, Idempotency: &entry.Idempotency{Key: []byte("i"), Hash: []byte("12345678")},
			Parts: []entry.Entry{put}, Run: &entry.Run{ID: id, Slot: 4, Votes: []entry.Vote{{Partition: 7, Seq: 8}}, Forgotten: []uint32{9}},
		},
		{Op: entry.OpResolve, Parts: []entry.Entry{put}, Run: &entry.Run{ID: id, Slot: 4}},
		{Op: entry.OpForget, Run: &entry.Run{Forgotten: []uint32{4, 5}}},
	}
	for i := range all {
		all[i].Place(10, 11, 12)
	}
	return all
}

// TestRunLayout is TestLayout for what follows the header in the entries of a run.
func TestRunLayout(t *testing.T) {
	const (
		zero = "0000000000000000"
		run  = "01000000" + "0200000000000000" + "0300000000000000" + "04000000"
		put  = "02" + "0000" + "0100" + "01000000" + "6b" + "76"
	)
	want := []string{
		run + "0500000000000000" + "0600000000000000" + "0000" + "0000" + put + "01" + "0000" + "0100" + "00000000" + "63",
		"0169" + "083132333435363738" + run + zero + zero + "0100" + "07000000" + "0800000000000000" + "0100" + "09000000" + put,
		run + zero + zero + "0000" + "0000" + put,
		zero + zero + zero + zero + zero + "0000" + "0200" + "04000000" + "05000000",
	}
	for i, e := range entriesOfARun() {
		b := entry.Encode(nil, &e)
		require.Len(t, b, e.EncodedBytes())
		require.EqualValues(t, 6+i, b[1])
		require.Equal(t, want[i], hex.EncodeToString(b[56:len(b)-4]))
		var got entry.Entry
		require.NoError(t, entry.Decode(b, &got))
		require.Equal(t, e, got)
		require.Equal(t, len(e.Parts) > 0, got.ChangeOf([]byte("k")) != nil, "a prepare changes no key")
		for cut := range len(b) {
			require.ErrorIs(t, entry.Decode(withChecksum(b[:cut]), &got), entry.ErrMalformed)
		}
	}
}

func TestLargestDecisionFits(t *testing.T) {
	part := entry.Entry{Op: entry.OpPut, Key: []byte("k")}
	part.Value = make([]byte, entry.MaxValueBytes-part.PartValueOffset())
	e := entry.Entry{
		Op: entry.OpDecide, Parts: []entry.Entry{part},
		Idempotency: &entry.Idempotency{Key: make([]byte, entry.MaxIdempotencyKeyBytes), Hash: make([]byte, entry.MaxIdempotencyHashBytes)},
		Run:         &entry.Run{Votes: make([]entry.Vote, 1023), Forgotten: make([]uint32, entry.MaxForgotten)},
	}
	require.NoError(t, entry.Decode(entry.Encode(nil, &e), new(entry.Entry)))

	e.Run.Votes = make([]entry.Vote, entry.MaxParts-1)
	require.ErrorContains(t, e.Validate(), "decision of")
	e.Parts[0].Value = part.Value[:len(part.Value)-32*entry.MaxParts] // a client counts 32 bytes for each operation
	require.NoError(t, entry.Decode(entry.Encode(nil, &e), new(entry.Entry)))
}

func TestInvalidRuns(t *testing.T) {
	const prepare, decide, resolve, forget = 0, 1, 2, 3
	for name, test := range map[string]struct {
		kind   int
		change func(*entry.Entry)
	}{
		"no run":                   {resolve, func(e *entry.Entry) { e.Run = nil }},
		"a run in a put":           {resolve, func(e *entry.Entry) { e.Op, e.Key, e.Parts = entry.OpPut, []byte("k"), nil }},
		"a key":                    {resolve, func(e *entry.Entry) { e.Key = []byte("k") }},
		"a request":                {resolve, func(e *entry.Entry) { e.Request[0] = 1 }},
		"a part that only locks":   {resolve, func(e *entry.Entry) { e.Parts[0] = entry.Entry{Op: entry.OpNoop, Key: []byte("k")} }},
		"a resolve that forgets":   {resolve, func(e *entry.Entry) { e.Run.Forgotten = []uint32{1} }},
		"nothing held":             {prepare, func(e *entry.Entry) { e.Run.Held = nil }},
		"a long key that is held":  {prepare, func(e *entry.Entry) { e.Run.Held[1].Key = make([]byte, ring.MaxKeyBytes+1) }},
		"a value of a checked key": {prepare, func(e *entry.Entry) { e.Run.Held[1].Value = []byte("v") }},
		"a prepare that writes":    {prepare, func(e *entry.Entry) { e.Parts = e.Run.Held[:1] }},
		"a high slot":              {prepare, func(e *entry.Entry) { e.Run.Slot = entry.MaxSlots }},
		"no votes":                 {decide, func(e *entry.Entry) { e.Run.Votes = nil }},
		"too many votes":           {decide, func(e *entry.Entry) { e.Run.Votes = make([]entry.Vote, entry.MaxParts) }},
		"too much forgotten":       {forget, func(e *entry.Entry) { e.Run.Forgotten = make([]uint32, entry.MaxForgotten+1) }},
	} {
		e := entriesOfARun()[test.kind]
		test.change(&e)
		require.Error(t, e.Validate(), name)
	}
}
