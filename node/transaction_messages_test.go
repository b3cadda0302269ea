package node

import (
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/txn"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// prepareAndVote returns two messages that together use all fields.
func prepareAndVote() []*txn.Message {
	run := entry.RunID{Home: 2, Epoch: 3, Number: 4}
	a, b, c := keyIn(1, "a"), keyIn(1, "b"), keyIn(1, "c")
	return []*txn.Message{
		{Kind: txn.Prepare, From: 2, To: 1, Forwarded: true, Run: run, Age: entry.Age{Millis: 5, Home: 2, Number: 6}, Reservation: 7, Share: &txn.Share{
			Partition: 1,
			Checks: []entry.Check{
				{Key: a, Condition: &entry.Condition{IfVersions: []uint64{1}, IfExists: true, IfNotVersions: []uint64{2}}},
				{Key: c, Condition: &entry.Condition{IfAbsent: true, AbsentSince: 3}},
			},
			Writes: []entry.Entry{
				{Op: entry.OpPut, Key: a, Value: []byte("v"), Attributes: entry.Attributes{ContentType: "t", ExpiresMillis: 8}},
				{Op: entry.OpDelete, Key: b},
			},
			TTLs: []uint64{8, 0},
		}},
		{Kind: txn.Vote, From: 1, To: 2, Run: run, Seq: 9, Outcome: txn.ConditionFailed, Reason: "why", States: []entry.State{
			{Exists: true, Version: 1, Value: []byte("v"), Attributes: entry.Attributes{ExpiresMillis: 8}, TTLMillis: 2}, {Absence: 3, Failed: true},
		}},
	}
}

func encodedMessage(m *txn.Message) *kringv1.TransactionMessage {
	out := new(kringv1.TransactionMessage)
	encodeMessage(out, m)
	return out
}

func TestMessagesOfTransactions(t *testing.T) {
	for _, m := range prepareAndVote() {
		got, err := decodeMessage(encodedMessage(m), anyKeys.Partitions)
		require.NoError(t, err)
		require.Equal(t, m, got)
	}
	for name, change := range map[string]func(*kringv1.TransactionMessage){
		"no kind":                    func(m *kringv1.TransactionMessage) { m.Kind = 0 },
		"an unknown kind":            func(m *kringv1.TransactionMessage) { m.Kind += 256 },
		"an unknown outcome":         func(m *kringv1.TransactionMessage) { m.Outcome = 256 },
		"a partition out of range":   func(m *kringv1.TransactionMessage) { m.From, m.Home = 8, 8 },
		"another home":               func(m *kringv1.TransactionMessage) { m.Home = 3 },
		"a prepare without keys":     func(m *kringv1.TransactionMessage) { m.Parts = nil },
		"an abort with keys":         func(m *kringv1.TransactionMessage) { m.Kind = uint32(txn.Abort) },
		"a key of another partition": func(m *kringv1.TransactionMessage) { m.Parts[0].Key = keyIn(0, "a") },
		"an increment":               func(m *kringv1.TransactionMessage) { m.Parts[0].Op = kringv1.Op_OP_INCREMENT },
		"too many bytes":             func(m *kringv1.TransactionMessage) { m.Parts[2].Value = make([]byte, entry.MaxValueBytes) },
	} {
		m := encodedMessage(prepareAndVote()[0])
		change(m)
		_, err := decodeMessage(m, anyKeys.Partitions)
		require.Error(t, err, name)
	}
}

// TestMessageBytesCoverConditions: a link fills its frames by Message.Bytes. A frame above the limit of gRPC breaks the link.
func TestMessageBytesCoverConditions(t *testing.T) {
	m := prepareAndVote()[0]
	condition := m.Share.Checks[0].Condition
	condition.IfVersions = slices.Repeat([]uint64{math.MaxUint64}, 1000)
	condition.IfNotVersions = condition.IfVersions
	require.GreaterOrEqual(t, m.Bytes(), encodedMessage(m).SizeVT())
}

// FuzzTransactionMessage: a message that is accepted has only keys of its partition, and stays the same if a node forwards it.
func FuzzTransactionMessage(f *testing.F) {
	for _, m := range prepareAndVote() {
		seed, err := encodedMessage(m).MarshalVT()
		require.NoError(f, err)
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var in kringv1.TransactionMessage
		if in.UnmarshalVTUnsafe(b) != nil {
			return
		}
		m, err := decodeMessage(&in, anyKeys.Partitions)
		if err != nil {
			return
		}
		for _, part := range in.Parts {
			require.Equal(t, m.To, ring.PartitionOf(part.Key, anyKeys.Partitions))
		}
		forwarded, err := decodeMessage(encodedMessage(m), anyKeys.Partitions)
		require.NoError(t, err)
		require.True(t, proto.Equal(encodedMessage(m), encodedMessage(forwarded)))
	})
}
