package admin

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/collections"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/internal/progress"
	"github.com/kringdb/kring/internal/traffic"
	"github.com/kringdb/kring/internal/wire"
	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/client"
)

const (
	maxConcurrentBackupCalls = 37 // one client gets 32 of them; each holds a page or a batch of keys
	backupTimeout            = 30 * time.Second
	// maxMessageFields bounds the items of a body, because a decoded item takes far more memory than an empty encoded one.
	maxMessageFields = api.MaxRestoreKeys + 16
	// messageSlackBytes is the room for what kring restore sends beside a large value: its key, its attributes, and 1 MiB of other keys.
	messageSlackBytes = 2 << 20
)

func (a *Admin) backupRoutes(routes exchange.Routes) {
	notes := new(restoreNoteLimiter)
	cuts, post := rate.NewLimiter(exportCutsPerSecond, exportCutBurst), http.MethodPost
	routes.Add(api.BackupPositionsPath, exportableRoute(a, cuts, client.Backups.Positions, (*prefixScope).positions),
		post)
	routes.Add(api.BackupPagePath, exportableRoute(a, cuts, client.Backups.ReadPage, (*prefixScope).readPage), post)
	routes.Add(api.BackupLogsPath, exportableRoute(a, cuts, client.Backups.ReadLogs, (*prefixScope).readLogs), post)
	routes.Add(api.BackupNotesPath, backupRoute(a, authorizeBackupNote, notes.wrap(backupsMethod(a, client.Backups.Note))), http.MethodPost)
	routes.Add(api.BackupTokensPath,
		backupRoute(a, authorizeAdmin, tokensMethod(a, Control.ListTokens)), http.MethodPost)
	routes.Add(api.RestoreKeysPath, backupRoute(a, a.authorizeRestore, a.restoreKeys), http.MethodPost)
	routes.Add(api.RestoreVersionsPath, backupRoute(a, authorizeAdmin, backupsMethod(a, client.Backups.RaiseVersions)), http.MethodPost)
	routes.Add(api.RestoreTokenPath, backupRoute(a, authorizeAdmin, tokensMethod(a, Control.PutToken)), http.MethodPost)
	routes.Add(api.RestoreFencePath, backupRoute(a, authorizeAdmin, backupsMethod(a, client.Backups.ChangeFence)), http.MethodPost)
	routes.Add(api.RestoreBarrierPath, backupRoute(a, authorizeAdmin, backupsMethod(a, client.Backups.AwaitFence)), http.MethodPost)
	routes.Add(api.RestoreProgressPath, backupRoute(a, authorizeAdmin, backupsMethod(a, client.Backups.NoteStandby)), http.MethodPost)
	routes.Add(api.RestoreChangesPath, backupRoute(a, authorizeAdmin, backupsMethod(a, client.Backups.ApplyChanges)), http.MethodPost)
}

// HandlerAuthorizes reports whether path is that of a backup call whose handler checks the rights. Every backup asks for the
// tokens, so a refusal of that call does not belong in the audit log. Nor do the calls that a standby's applier makes every second.
func HandlerAuthorizes(path string) bool {
	switch path {
	case api.BackupPositionsPath, api.BackupPagePath, api.BackupLogsPath, api.BackupNotesPath, api.BackupTokensPath, api.RestoreKeysPath,
		api.RestoreProgressPath, api.RestoreChangesPath, api.RestoreRangePath:
		return true
	}
	return false
}

// authorizeBackup requires the right to read every key.
func authorizeBackup[Request any](h *access.Holder, _ Request) error {
	if h.List(nil, nil, nil) != nil {
		return kverr.Newf(kverr.Forbidden, "the token %s may not read all keys: create one with --read-all", h.Name())
	}
	return nil
}

func authorizeBackupNote(h *access.Holder, req *kringv1.NoteBackupRequest) error {
	if r := req.GetRestore(); r != nil && h.Write(r.GetToPrefix()) != nil {
		return kverr.Newf(kverr.Forbidden, "the token %s may not restore these keys: create one with --write %.100q", h.Name(), r.GetToPrefix())
	}
	if req.GetBackupUnixMillis() != 0 || req.GetStreamUnixMillis() != 0 || req.GetForgetStream() {
		return authorizeBackup(h, req)
	}
	return nil
}

// authorizeRestore requires the right to write each key. Only an administrator may exceed MaxValueBytes: other tokens could
// otherwise store values here that a PUT refuses.
func (a *Admin) authorizeRestore(h *access.Holder, req *kringv1.RestoreKeysRequest) error {
	for _, r := range req.GetRecords() {
		if err := h.Write(r.GetKey()); err != nil {
			return err
		}
		if int64(len(r.GetValue())) > collections.MaxValueBytesFor(r.GetAttributes().GetContentType(), a.core.Limits.MaxValueBytes) && h.Admin() != nil {
			return kverr.Newf(kverr.ValueTooLarge, "the value of %.100q has more than %d bytes: restore as an administrator, or raise "+
				"the gateway's --max-value-bytes", r.GetKey(), a.core.Limits.MaxValueBytes)
		}
	}
	return nil
}

func (a *Admin) restoreKeys(ctx context.Context, _ *access.Holder, req *kringv1.RestoreKeysRequest) (*kringv1.RestoreKeysResponse, error) {
	b, err := a.core.Client.Backups()
	if err != nil {
		return nil, err
	}
	return a.store.RestoreKeys(ctx, b, req)
}

func authorizeAdmin[Request any](h *access.Holder, _ Request) error { return h.Admin() }

// message is a message of backup.proto or access.proto.
type message = proto.Message

// backupCall is the work of one route. h is the caller, whose rights are checked.
type backupCall[Request, Response any] func(ctx context.Context, h *access.Holder, req Request) (Response, error)

func backupsMethod[Request, Response any](
	a *Admin, method func(client.Backups, context.Context, Request) (Response, error),
) backupCall[Request, Response] {
	return func(ctx context.Context, _ *access.Holder, req Request) (none Response, _ error) {
		b, err := a.core.Client.Backups()
		if err != nil {
			return none, err
		}
		return method(b, ctx, req)
	}
}

func tokensMethod[Request, Response any](
	a *Admin, method func(Control, context.Context, Request) (Response, error),
) backupCall[Request, Response] {
	return func(ctx context.Context, _ *access.Holder, req Request) (none Response, _ error) {
		if a.config.Control == nil {
			return none, errNoControl
		}
		return method(a.config.Control, ctx, req)
	}
}

// backupRoute returns a handler that decodes a message, checks the rights, makes one call and encodes the answer.
func backupRoute[T any, Request interface {
	*T
	message
}, Response message](a *Admin, may func(*access.Holder, Request) error, call backupCall[Request, Response]) exchange.Handler {
	return func(x *exchange.Exchange, r *http.Request) error {
		x.IsStreaming = true // waits for the limit for transfers are no client latency
		leave, err := a.backupSlots.TryReserve(x.Caller, 1)
		if err != nil {
			return err
		}
		defer leave()
		body, release, err := a.readMessage(x)
		defer release()
		if err != nil {
			return err
		}
		req := Request(new(T))
		if err := decodeMessage(body, req); err != nil {
			return err
		}
		h, err := x.Rights()
		if err != nil {
			return err
		}
		if err := may(h, req); err != nil {
			return err
		}
		if restore, ok := any(req).(*kringv1.RestoreKeysRequest); ok {
			auditRestore(x, restore)
		}
		_, timeout, err := x.QueryAndTimeout("timeout")
		if err != nil {
			return err
		}
		ctx, end := withBackupTimeout(a.contextWithToken(r), x, cmp.Or(timeout, backupTimeout))
		defer end()
		resp, err := call(ctx, h, req)
		end()
		if err != nil {
			return err
		}
		return sendMessage(x, resp)
	}
}

// An answer reports progress with a field that no message has, so that every reader skips it. An interim status such
// as 102 would not pass proxies. The field's value follows only with the next report or the message. So an answer that
// ends before its message cannot be decoded, and is never taken for an empty page.
var (
	paddingTag   = protowire.AppendTag(nil, protowire.MaxValidNumber, protowire.VarintType)
	paddingValue = protowire.AppendVarint(nil, 0)
)

// withBackupTimeout returns the context of a call. A read of data may outlast its timeout while the data arrives, if
// the client asks for reports of progress. After a report, an error can only break the connection, so the gateway
// sends one only when most of the timeout has passed. The caller must call end before it answers.
func withBackupTimeout(
	ctx context.Context, x *exchange.Exchange, timeout time.Duration,
) (_ context.Context, end func()) {
	path := x.Request.URL.Path
	readsData := path == api.BackupPagePath || path == api.BackupLogsPath
	if !readsData || !x.WantsProgress() || !x.Request.ProtoAtLeast(1, 1) {
		return context.WithTimeout(ctx, timeout)
	}
	var keepAlive exchange.KeepAlive
	ctx = keepAlive.OnProgress(ctx, timeout*2/3, func() {
		report := slices.Concat(paddingValue, paddingTag)
		if x.Status == 0 {
			x.BeginStream(api.ProtobufType)
			report = paddingTag
		}
		_ = x.FlushWithin(progress.MaxDuration, report) // The next write returns the same error.
	})
	ctx, cancel := context.WithTimeout(ctx, progress.MaxDuration)
	ctx, stop := progress.WithTimeout(ctx, timeout)
	return ctx, func() {
		stop()
		cancel()
		keepAlive.Stop()
	}
}

// readMessage is ReadBody for a message. MaxBodyBytes may be as small as one value. So a message may exceed it by
// messageSlackBytes, if the gateway holds no other body.
func (a *Admin) readMessage(x *exchange.Exchange) (body []byte, release func(), err error) {
	limit := min(a.core.Limits.MaxBodyBytes, codec.MaxMessageBytes-messageSlackBytes) + messageSlackBytes
	tooLarge := kverr.Newf(kverr.ValueTooLarge, "this gateway takes at most %d bytes at once: for larger values, raise its --max-value-bytes", limit)
	return x.ReadBodyUpTo(limit, tooLarge)
}

func decodeMessage(body []byte, into message) error {
	for rest, fields := body, 0; len(rest) > 0; fields++ {
		_, _, n := protowire.ConsumeField(rest)
		if n < 0 || fields == maxMessageFields {
			return kverr.Newf(kverr.BadRequest, "the body is no message of backup.proto with at most %d items", api.MaxRestoreKeys)
		}
		rest = rest[n:]
	}
	if err := wire.Unmarshal(body, into); err != nil {
		return kverr.Newf(kverr.BadRequest, "the body is not the message that this call takes: %v", err)
	}
	return nil
}

func sendMessage(x *exchange.Exchange, m message) error {
	body, err := wire.Marshal(m)
	if err != nil {
		return err
	}
	if x.Status != 0 { // the answer has begun with a report of progress
		return errors.Join(x.WriteWithin(progress.MaxDuration, paddingValue), x.WriteWithin(progress.MaxDuration, body))
	}
	x.Header().Set("Content-Type", api.ProtobufType)
	x.Answer(http.StatusOK, body)
	return nil
}

// auditRestore makes the audit see the keys of a restore or an import.
func auditRestore(x *exchange.Exchange, req *kringv1.RestoreKeysRequest) {
	x.WriteAuthorized, x.TrafficUses = true, func() (uses []traffic.KeyAccess) {
		for _, r := range req.GetRecords() {
			uses = append(uses, traffic.KeyAccess{Key: r.GetKey(), Writes: true, Operation: "restore"})
		}
		return uses
	}
}
