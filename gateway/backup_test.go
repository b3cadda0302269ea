package gateway

import (
	"bytes"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// TestBackupRightsFollowTheBody: the test's backend has no backups, so an allowed call returns 503.
func TestBackupRightsFollowTheBody(t *testing.T) {
	h, tokens := start(t), newHolders(t)
	tokens.use(h.gateway)
	own, other := &kringv1.BackupRecord{Key: []byte("shop/1")}, &kringv1.BackupRecord{Key: []byte("other")}
	for i, c := range []struct {
		status int
		path   string
		body   message
	}{
		{503, api.RestoreKeysPath, &kringv1.RestoreKeysRequest{Records: []*kringv1.BackupRecord{own}}},
		{403, api.RestoreKeysPath, &kringv1.RestoreKeysRequest{Records: []*kringv1.BackupRecord{own, other}, DryRun: true}},
		{503, api.BackupNotesPath, &kringv1.NoteBackupRequest{Restore: &kringv1.RestoreNote{ToPrefix: []byte("shop/")}}},
		{403, api.BackupNotesPath, &kringv1.NoteBackupRequest{Restore: &kringv1.RestoreNote{}, Forget: true}},
		{403, api.BackupNotesPath, &kringv1.NoteBackupRequest{BackupUnixMillis: 1}},
	} {
		body, err := c.body.MarshalVT()
		require.NoError(t, err)
		require.Equal(t, c.status, h.do(http.MethodPost, c.path, body, "Authorization: Bearer "+tokens.secrets["narrow"]).StatusCode, i)
	}
}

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
