package core

import (
	"cmp"
	"context"
	"iter"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// Client is a Backend together with its optional interfaces. If the Backend lacks one, the calls of that interface return
// an error.
type Client struct {
	Backend
	Lister
	Transactor
	Toucher
	PrefixDeleter
	KeyWatcher
	BackupCalls
	Measurer

	// Each of these is nil if the Backend lacks it.
	busy    BusyNodes
	checked CheckedNodes
	detours Detours
	reasons interface{ NotReady() string }
	opening interface{ found() <-chan struct{} }
}

func newClient(b Backend) *Client {
	return &Client{
		Backend:       b,
		Lister:        optional[Lister](b, lacking{}),
		Transactor:    optional[Transactor](b, lacking{}),
		Toucher:       optional[Toucher](b, lacking{}),
		PrefixDeleter: optional[PrefixDeleter](b, lacking{}),
		KeyWatcher:    optional[KeyWatcher](b, lacking{}),
		BackupCalls:   optional[BackupCalls](b, lacking{}),
		Measurer:      optional[Measurer](b, lacking{}),
		busy:          optional[BusyNodes](b, nil),
		checked:       optional[CheckedNodes](b, nil),
		detours:       optional[Detours](b, nil),
		reasons:       optional[interface{ NotReady() string }](b, nil),
		opening:       optional[interface{ found() <-chan struct{} }](b, nil),
	}
}

// optional returns b if it implements the interface T, and otherwise the substitute.
func optional[T any](b Backend, substitute T) T {
	if t, ok := b.(T); ok {
		return t
	}
	return substitute
}

// Busy asks the nodes for their busiest partitions and keys.
func (c *Client) Busy(ctx context.Context, limit int) ([]client.NodeBusy, error) {
	if c.busy == nil {
		return nil, kverr.New(kverr.Unavailable, "this gateway cannot ask the nodes for busy keys")
	}
	return c.busy.Busy(ctx, limit), nil
}

// Check asks the nodes for the state of their background check. With start, they start one first.
func (c *Client) Check(ctx context.Context, start bool) ([]client.NodeCheck, error) {
	if c.checked == nil {
		return nil, kverr.New(kverr.Unavailable, "this gateway cannot ask the nodes for their checks")
	}
	return c.checked.Check(ctx, start), nil
}

// Detours returns the nodes that the gateway does not reach directly.
func (c *Client) Detours() []client.Detour {
	if c.detours == nil {
		return nil
	}
	return c.detours.Detours()
}

// Level returns the cluster level. Without a partition map, it is not known.
func (c *Client) Level() (level uint32, known bool) {
	table := c.Table()
	if table == nil {
		return 0, false
	}
	return table.Settings.Level, true
}

const noAnswer = "no coordinator has answered yet"

// NoTable returns the error of a gateway that has no partition map. It says why the map is missing.
func (c *Client) NoTable() error {
	return kverr.Retry(kverr.Unavailable, time.Second, "this gateway holds no partition map: "+cmp.Or(c.notReady(), noAnswer))
}

// notReady returns the reason why the Backend has not found its cluster; empty: it has.
func (c *Client) notReady() string {
	if c.reasons == nil {
		return ""
	}
	return c.reasons.NotReady()
}

func notFound(reason string) error {
	return kverr.Retry(kverr.Unavailable, time.Second, "this gateway has not found its cluster yet: "+reason)
}

// opened returns a channel that is closed once the gateway belongs to a cluster; nil: it does from its start.
func (c *Client) opened() <-chan struct{} {
	if c.opening == nil {
		return nil
	}
	return c.opening.found()
}

// ErrNoBackups is the error of a gateway that lacks the calls for backups.
var ErrNoBackups = kverr.New(kverr.Unavailable, "this gateway cannot serve backups and restores now")

// lacking refuses the calls of the optional interfaces.
type lacking struct{}

func cannot(what string) error { return kverr.New(kverr.BadRequest, "this gateway cannot "+what) }

// failing returns a sequence that has only an error.
func failing[T any](err error) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none T
		yield(none, err)
	}
}

func (lacking) Scan(context.Context, client.Range) iter.Seq2[client.Item, error] {
	return failing[client.Item](cannot("list keys"))
}

func (lacking) CountKeys(context.Context, client.Range) (uint64, error) {
	return 0, cannot("list keys")
}

func (lacking) Atomic(context.Context, []client.Op, ...client.Option) ([]client.OpResult, error) {
	return nil, cannot("run transactions")
}

func (lacking) Touch(context.Context, []byte, time.Duration, ...client.Option) (client.Result, error) {
	return client.Result{}, cannot("change the TTL of a key")
}

func (lacking) DeletePrefix(context.Context, []byte, func(uint64) error) (uint64, error) {
	return 0, cannot("delete a prefix")
}

func (lacking) WatchBatches(context.Context, client.Range, client.WatchOptions) iter.Seq2[[]*client.Change, error] {
	return failing[[]*client.Change](cannot("watch keys"))
}

func (lacking) Usage(context.Context, []byte, [][]byte, func(*kringv1.GetUsageResponse)) ([]client.UsageGap, error) {
	return nil, cannot("measure keys")
}

func (lacking) WatchStats() client.WatchStats { return client.WatchStats{} }

func (lacking) Backups() (client.Backups, error) { return client.Backups{}, ErrNoBackups }
