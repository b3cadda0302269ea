package admin

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/access"
)

// The coordinators keep 64 notes of unfinished restores. Tokens that may write only some keys get a part of them, so that
// they cannot block the restores of others.
const (
	maxRestoreNotesPerToken = 8
	maxRestrictedTokenNotes = 48 // the rest also covers the notes that other gateways add at the same time
)

// restoreNoteLimiter enforces these limits.
type restoreNoteLimiter struct {
	adding atomic.Bool // a restricted token is between the count and its new note
}

type backupNoteCall = backupCall[*kringv1.NoteBackupRequest, *kringv1.BackupNotes]

// wrap returns note with the limits. It also removes the notes that the caller may not read, because prefixes may be
// confidential.
func (l *restoreNoteLimiter) wrap(note backupNoteCall) backupNoteCall {
	return func(ctx context.Context, h *access.Holder, req *kringv1.NoteBackupRequest) (*kringv1.BackupNotes, error) {
		if req.GetRestore() != nil && !req.GetForget() && h.Write(nil) != nil {
			done, err := l.admit(ctx, h, req.GetRestore().GetToPrefix(), note)
			if err != nil {
				return nil, err
			}
			defer done()
		}
		notes, err := note(ctx, h, req)
		if err != nil {
			return nil, err
		}
		notes.Restores = slices.DeleteFunc(notes.Restores, func(n *kringv1.RestoreNote) bool { return h.Read(n.GetToPrefix()) != nil })
		return notes, nil
	}
}

// admit returns an error unless a restricted token may store a note for prefix. The caller calls done after it has
// stored it.
func (l *restoreNoteLimiter) admit(ctx context.Context, h *access.Holder, prefix []byte, note backupNoteCall) (done func(), err error) {
	if isNew, err := checkRestoreNoteQuota(ctx, h, prefix, note); err != nil || !isNew {
		return func() {}, err
	}
	if l.adding.Swap(true) {
		return nil, kverr.Retry(kverr.Busy, 100*time.Millisecond, "another restore is beginning")
	}
	if _, err := checkRestoreNoteQuota(ctx, h, prefix, note); err != nil { // another note may have come since the first count
		l.adding.Store(false)
		return nil, err
	}
	return func() { l.adding.Store(false) }, nil
}

// checkRestoreNoteQuota reports whether a note for prefix would be new. It returns an error if there is no room for a new one.
func checkRestoreNoteQuota(ctx context.Context, h *access.Holder, prefix []byte, note backupNoteCall) (isNew bool, err error) {
	notes, err := note(ctx, h, &kringv1.NoteBackupRequest{})
	if err != nil {
		return false, err
	}
	own := 0
	for _, n := range notes.GetRestores() {
		if bytes.Equal(n.GetToPrefix(), prefix) {
			return false, nil
		}
		if h.Write(n.GetToPrefix()) == nil {
			own++
		}
	}
	switch {
	case own >= maxRestoreNotesPerToken:
		return true, kverr.Newf(kverr.BadRequest, "%d restores of the keys of the token %s are not finished: complete some, or run "+
			"'kring restore --abandon'", own, h.Name())
	case len(notes.GetRestores()) >= maxRestrictedTokenNotes:
		return true, kverr.Newf(kverr.BadRequest, "%d restores are not finished: restore as an administrator, or let one run "+
			"'kring restore --abandon'", len(notes.GetRestores()))
	}
	return true, nil
}
