package admin

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func FuzzDecodeMessage(f *testing.F) {
	f.Add([]byte("\x12\x03\n\x01a\x18\x01"))
	f.Add(bytes.Repeat([]byte("\x12\x00"), maxMessageFields+1))
	f.Fuzz(func(t *testing.T, body []byte) {
		var req kringv1.RestoreKeysRequest
		if decodeMessage(body, &req) == nil {
			require.LessOrEqual(t, len(req.Records), maxMessageFields)
		}
	})
}
