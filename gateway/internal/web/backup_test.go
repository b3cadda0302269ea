package web

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/webtest"
	"github.com/kringdb/kring/internal/testkit/await"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// TestBackupRightsFollowTheBody: the test's backend has no backups, so an allowed call returns 503.
func TestBackupRightsFollowTheBody(t *testing.T) {
	h, tokens := start(t), newHolders(t)
	tokens.use(h.server)
	own, other := &kringv1.BackupRecord{Key: []byte("shop/1")}, &kringv1.BackupRecord{Key: []byte("other")}
	large := &kringv1.BackupRecord{Key: own.Key, Value: make([]byte, h.server.core.Limits.MaxValueBytes+1)}
	for i, c := range []struct {
		status int
		path   string
		body   proto.Message
	}{
		{503, api.RestoreKeysPath, &kringv1.RestoreKeysRequest{Records: []*kringv1.BackupRecord{own}}},
		{403, api.RestoreKeysPath, &kringv1.RestoreKeysRequest{Records: []*kringv1.BackupRecord{own, other}, DryRun: true}},
		{413, api.RestoreKeysPath, &kringv1.RestoreKeysRequest{Records: []*kringv1.BackupRecord{own, large}}},
		{503, api.BackupNotesPath, &kringv1.NoteBackupRequest{Restore: &kringv1.RestoreNote{ToPrefix: []byte("shop/")}}},
		{403, api.BackupNotesPath, &kringv1.NoteBackupRequest{Restore: &kringv1.RestoreNote{}, Forget: true}},
		{403, api.BackupNotesPath, &kringv1.NoteBackupRequest{BackupUnixMillis: 1}},
		{403, api.BackupNotesPath, &kringv1.NoteBackupRequest{StreamUnixMillis: 1}},
		{403, api.BackupNotesPath, &kringv1.NoteBackupRequest{ForgetStream: true}},
		{403, api.BackupLogsPath, &kringv1.ReadLogsRequest{}},
		{403, api.BackupTokensPath, &kringv1.ListTokensRequest{}},
		{403, api.RestoreTokenPath, &kringv1.PutTokenRequest{}},
		{403, api.RestoreFencePath, &kringv1.ChangeFenceRequest{}},
		{403, api.RestoreProgressPath, &kringv1.NoteStandbyRequest{}},
		{403, api.RestoreChangesPath, &kringv1.ApplyChangesRequest{Records: []*kringv1.BackupRecord{own}, Fence: 1}},
	} {
		body, err := proto.Marshal(c.body)
		require.NoError(t, err)
		require.Equal(t, c.status, h.do(http.MethodPost, c.path, body, "Authorization: Bearer "+tokens.secrets["narrow"]).StatusCode, i)
	}
}

// TestRestoreOfTheLargestValue: a gateway with little memory has room for one value, but a restore also sends keys.
func TestRestoreOfTheLargestValue(t *testing.T) {
	const largest = 1000
	h := start(t, func(c *settings) { c.MaxValueBytes, c.MaxBodyBytes = largest, largest })
	for bytes, want := range map[int]string{largest: webtest.ErrNoBackups.Message, 4 << 20: "--max-value-bytes"} {
		body, err := (&kringv1.RestoreKeysRequest{Records: []*kringv1.BackupRecord{{Key: []byte("k"), Value: make([]byte, bytes)}}}).MarshalVT()
		require.NoError(t, err)
		require.Contains(t, h.do(http.MethodPost, api.RestoreKeysPath, body).problem(t).Detail, want)
		await.Until(t, "the gateway has released the body", func() bool { return h.server.core.BodyMemory.Used() == 0 })
	}
}
