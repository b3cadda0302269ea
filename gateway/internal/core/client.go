package core

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
	"github.com/kringdb/kring/ring/ringpb"
)

// Client is a Backend together with the optional interfaces that are released. If the Backend lacks one, the calls of that
// interface return an error. Add none: a new call reaches the Backend through BackendAs.
type Client struct {
	Backend
	Lister
	Transactor
	Toucher
	PrefixDeleter
	KeyWatcher
	BackupCalls

	// The fence that the nodes obey while the coordinators are rolled back; otherwise nil.
	nodesFence atomic.Pointer[kringv1.Fence]
}

func newClient(b Backend) *Client {
	refusing := new(Opening) // it has every optional call, and says which one b lacks
	refusing.backend.Store(&b)
	return &Client{
		Backend:       b,
		Lister:        backendAsOr[Lister](b, refusing),
		Transactor:    backendAsOr[Transactor](b, refusing),
		Toucher:       backendAsOr[Toucher](b, refusing),
		PrefixDeleter: backendAsOr[PrefixDeleter](b, refusing),
		KeyWatcher:    backendAsOr[KeyWatcher](b, refusing),
		BackupCalls:   backendAsOr[BackupCalls](b, refusing),
	}
}

// lazyBackend is implemented by an Opening, and by a Backend that embeds one.
type lazyBackend interface {
	awaitBackend(ctx context.Context) (Backend, error)
	backendReady() <-chan struct{}
}

// BackendAs returns the Backend as the interface T, which the caller declares with the calls that it needs. It waits
// for the real Backend of an Opening. If that lacks the calls, the error has this code, and says what the gateway
// cannot do.
func BackendAs[T any](ctx context.Context, b Backend, code kverr.Code, what string) (calls T, err error) {
	if own, ok := b.(T); ok {
		return own, nil
	}
	if o, ok := b.(lazyBackend); ok {
		return awaitBackendAs[T](ctx, o, code, what)
	}
	return calls, kverr.New(code, "this gateway cannot "+what)
}

// awaitBackendAs is BackendAs for the real Backend of an Opening.
func awaitBackendAs[T any](ctx context.Context, o lazyBackend, code kverr.Code, what string) (calls T, err error) {
	b, err := o.awaitBackend(ctx)
	if err != nil {
		return calls, err
	}
	return BackendAs[T](ctx, b, code, what)
}

// backendAsOr returns b if it implements the interface T, and otherwise the substitute.
func backendAsOr[T any](b Backend, substitute T) T {
	if t, ok := b.(T); ok {
		return t
	}
	return substitute
}

// Detours returns the nodes that the gateway does not reach directly.
func (c *Client) Detours() []client.Detour {
	if b, ok := c.Backend.(Detours); ok {
		return b.Detours()
	}
	return nil
}

// Level returns the cluster level. Without a partition map, it is not known.
func (c *Client) Level() (level uint32, known bool) {
	table := c.Table()
	if table == nil {
		return 0, false
	}
	return table.Settings.Level, true
}

// Fence returns the latest fence that the gateway knows. It is only a hint: the nodes decide about each write.
func (c *Client) Fence() ring.Fence {
	if table := c.Table(); table != nil {
		return role.NewerFence(ringpb.ToFence(c.nodesFence.Load()), table.Settings.Fence)
	}
	return ring.Fence{}
}

const noCoordinatorMessage = "no coordinator has answered yet"

// NoTableError returns the error of a gateway that has no partition map. It says why the map is missing.
func (c *Client) NoTableError() error {
	return kverr.Retry(kverr.Unavailable, time.Second, "this gateway holds no partition map: "+cmp.Or(c.notReadyReason(), noCoordinatorMessage))
}

// notReadyReason returns the reason why the Backend has not found its cluster; empty: it has.
func (c *Client) notReadyReason() string {
	if b, ok := c.Backend.(interface{ NotReady() string }); ok {
		return b.NotReady()
	}
	return ""
}

func clusterNotFoundError(reason string) error {
	return kverr.Retry(kverr.Unavailable, time.Second, "this gateway has not found its cluster yet: "+reason)
}

// clusterFound returns a channel that is closed once the gateway belongs to a cluster; nil: it does from its start.
func (c *Client) clusterFound() <-chan struct{} {
	if o, ok := c.Backend.(lazyBackend); ok {
		return o.backendReady()
	}
	return nil
}

// ErrNoBackups is the error of a gateway that lacks the calls for backups.
var ErrNoBackups = kverr.New(kverr.Unavailable, "this gateway cannot serve backups and restores now")
