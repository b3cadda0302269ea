package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// A segment has the whole list of tokens if that has changed, and at the beginning of a folder. So a standby also learns of revocations.

// tokenWatch has the newest list of tokens.
type tokenWatch struct {
	fetchMu         sync.Mutex                  // ensures that an older answer never replaces a newer one
	newest          atomic.Pointer[savedTokens] // nil: not known
	lastFetchFailed atomic.Bool
}

// state returns CutMetadata.TokenState. saved is the list that the cut has. The copied tokens of a standby may be stale themselves.
func (w *tokenWatch) state(saved *savedTokens, staleCopies bool) string {
	switch {
	case w.lastFetchFailed.Load() || staleCopies:
		return archive.TokensStale
	case saved != nil:
		return archive.TokensCurrent
	}
	return ""
}

type savedTokens struct {
	list   *kringv1.AccessList
	packed []byte // stored like a page
}

// tokenLoop reads the tokens every second. The keys matter more, so it never fails.
func (r *continuousRun) tokenLoop(ctx context.Context) error {
	for wait, failed := time.Duration(0), false; backoff.Sleep(ctx, wait); {
		err := r.readTokens(ctx)
		wait = cutInterval
		switch {
		case errors.Is(err, archive.ErrNotAdmin):
			wait = backupRetryDelay
		case err != nil && !failed && ctx.Err() == nil:
			r.Notify(fmt.Sprintf("the continuous backup still runs, but saves no changes of the tokens for now: %v", err))
		}
		failed = err != nil
	}
	return context.Cause(ctx)
}

// readTokens makes the next segment save the present tokens, unless an earlier one has them.
func (r *continuousRun) readTokens(ctx context.Context) error {
	if r.Control == nil {
		return archive.ErrNotAdmin
	}
	r.tokens.fetchMu.Lock()
	defer r.tokens.fetchMu.Unlock()
	limited, cancel := context.WithTimeout(ctx, archive.CoordinatorTimeout)
	defer cancel()
	list, err := r.Control.Tokens(limited)
	if ctx.Err() == nil {
		defer r.tokens.lastFetchFailed.Store(err != nil)
	}
	if err != nil {
		return err
	}
	list = cmp.Or(list, new(kringv1.AccessList))
	if old := r.tokens.newest.Load(); old != nil && proto.Equal(old.list, list) {
		return nil
	}
	b, err := proto.Marshal(list)
	if err == nil {
		b, err = archive.Pack(b, r.PublicKeys)
	}
	if err == nil {
		r.tokens.newest.Store(&savedTokens{proto.CloneOf(list), b})
	}
	return err
}

// fenceToSave returns the fence that the segment of a cut names. A planned switch relies on that segment, so it must also have the
// tokens of this moment. If they cannot be read, a later cut names the fence.
func (r *continuousRun) fenceToSave(ctx context.Context, c *pendingCut) uint64 {
	fence := c.GetReadOnlyFence()
	if fence == 0 || fence == r.cursor.fence {
		return fence
	}
	if err := r.readTokens(ctx); err != nil && !errors.Is(err, archive.ErrNotAdmin) {
		return 0 // tokenLoop reports the error
	}
	return fence
}
