package admin

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/access"
)

func TestNarrowTokensLeaveRoomForRestores(t *testing.T) {
	var stored []*kringv1.RestoreNote
	note := new(restoreNoteLimiter).wrap(func(_ context.Context, _ *access.Holder, req *kringv1.NoteBackupRequest) (*kringv1.BackupNotes, error) {
		if r := req.GetRestore(); r != nil {
			stored = slices.DeleteFunc(stored, func(n *kringv1.RestoreNote) bool { return string(n.ToPrefix) == string(r.ToPrefix) })
			stored = append(stored, r)
		}
		return &kringv1.BackupNotes{Restores: slices.Clone(stored)}, nil
	})
	add := func(h *access.Holder, prefix string) (*kringv1.BackupNotes, error) {
		return note(t.Context(), h, &kringv1.NoteBackupRequest{Restore: &kringv1.RestoreNote{ToPrefix: []byte(prefix)}})
	}
	for app := range 10 {
		prefix := fmt.Sprintf("app%d/", app)
		token := &kringv1.Token{Name: access.Anonymous, Write: [][]byte{[]byte(prefix)}}
		h, err := access.NewList(&kringv1.AccessList{Version: 1, Tokens: []*kringv1.Token{token}}, nil).Find("", time.Time{})
		require.NoError(t, err)
		for i := range 64 {
			_, err := add(h, fmt.Sprint(prefix, i))
			require.Equal(t, i < maxRestoreNotesPerToken && app < maxRestrictedTokenNotes/maxRestoreNotesPerToken, err == nil, "%s%d: %v", prefix, i, err)
		}
		if app == 1 {
			notes, err := add(h, prefix+"0")
			require.NoError(t, err, "a running restore reports its progress")
			require.Len(t, notes.Restores, maxRestoreNotesPerToken, "the notes of other ranges are hidden")
		}
	}
	notes, err := add(nil, "users/")
	require.NoError(t, err)
	require.Len(t, notes.Restores, maxRestrictedTokenNotes+1)
}
