package gateway

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/go-chi/chi/v5"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/wire"
	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/client"
)

// BackupCalls is implemented by a Backend that can also serve backups and restores, such as *client.Client.
type BackupCalls interface {
	Backups() (client.Backups, error)
}

const (
	maxBackupCalls = 32 // at a time; each holds a page or a batch of keys
	backupTimeout  = 30 * time.Second
	// maxMessageFields bounds the items of a body, because a decoded item takes far more memory than an empty encoded one.
	maxMessageFields = api.MaxRestoreKeys + 16
	// messageSlack is the room for what kring restore sends beside a large value: its key, its attributes, and 1 MiB of other keys.
	messageSlack = 2 << 20
)

var errNoBackups = kverr.New(kverr.Unavailable, "this gateway cannot serve backups and restores now")

func (g *Gateway) backupRoutes(mux *chi.Mux) {
	notes := new(noteLimit)
	mux.Post(api.BackupPositionsPath, backupRoute(g, mayBackUp, onBackups(g, client.Backups.Positions)))
	mux.Post(api.BackupPagePath, backupRoute(g, mayBackUp, onBackups(g, client.Backups.ReadPage)))
	mux.Post(api.BackupNotesPath, backupRoute(g, mayNote, notes.guard(onBackups(g, client.Backups.Note))))
	mux.Post(api.BackupTokensPath, backupRoute(g, mayAdminister, onTokens(g, Tokens.ListTokens)))
	mux.Post(api.RestoreKeysPath, backupRoute(g, g.mayRestore, onBackups(g, client.Backups.RestoreKeys)))
	mux.Post(api.RestoreVersionsPath, backupRoute(g, mayAdminister, onBackups(g, client.Backups.RaiseVersions)))
	mux.Post(api.RestoreTokenPath, backupRoute(g, mayAdminister, onTokens(g, Tokens.PutToken)))
}

// judgedByBody reports whether path is that of a backup call whose handler checks the rights. Every backup asks for the
// tokens, so a refusal of that call does not belong in the audit log.
func judgedByBody(path string) bool {
	switch path {
	case api.BackupPositionsPath, api.BackupPagePath, api.BackupNotesPath, api.BackupTokensPath, api.RestoreKeysPath:
		return true
	}
	return false
}

// mayBackUp requires the right to read every key.
func mayBackUp[Request any](h *access.Holder, _ Request) error {
	if h.List(nil, nil, nil) != nil {
		return kverr.Newf(kverr.Forbidden, "the token %s may not read all keys: create one with --read ''", h.Name())
	}
	return nil
}

func mayNote(h *access.Holder, req *kringv1.NoteBackupRequest) error {
	if r := req.GetRestore(); r != nil && h.Write(r.GetToPrefix()) != nil {
		return kverr.Newf(kverr.Forbidden, "the token %s may not restore these keys: create one with --write %.100q", h.Name(), r.GetToPrefix())
	}
	if req.GetBackupUnixMillis() != 0 {
		return mayBackUp(h, req)
	}
	return nil
}

// mayRestore requires the right to write each key. Only an administrator may exceed MaxValueBytes: other tokens could
// otherwise store values here that a PUT refuses.
func (g *Gateway) mayRestore(h *access.Holder, req *kringv1.RestoreKeysRequest) error {
	for _, r := range req.GetRecords() {
		if err := h.Write(r.GetKey()); err != nil {
			return err
		}
		if int64(len(r.GetValue())) > g.config.MaxValueBytes && h.Admin() != nil {
			return kverr.Newf(kverr.ValueTooLarge, "the value of %.100q has more than %d bytes: restore as an administrator, or raise "+
				"the gateway's --max-value-bytes", r.GetKey(), g.config.MaxValueBytes)
		}
	}
	return nil
}

func mayAdminister[Request any](h *access.Holder, _ Request) error { return h.Admin() }

// message is a message of backup.proto or access.proto.
type message = proto.Message

// backupCall is the work of one route. h is the caller, whose rights are checked.
type backupCall[Request, Response any] func(ctx context.Context, h *access.Holder, req Request) (Response, error)

func onBackups[Request, Response any](
	g *Gateway, method func(client.Backups, context.Context, Request) (Response, error),
) backupCall[Request, Response] {
	return func(ctx context.Context, _ *access.Holder, req Request) (none Response, _ error) {
		calls, ok := g.config.Client.(BackupCalls)
		if !ok {
			return none, errNoBackups
		}
		b, err := calls.Backups()
		if err != nil {
			return none, err
		}
		return method(b, ctx, req)
	}
}

func onTokens[Request, Response any](
	g *Gateway, method func(Tokens, context.Context, Request) (Response, error),
) backupCall[Request, Response] {
	return func(ctx context.Context, _ *access.Holder, req Request) (none Response, _ error) {
		tokens, ok := g.config.Control.(Tokens)
		if !ok {
			return none, errNoBackups
		}
		return method(tokens, ctx, req)
	}
}

// backupRoute returns a handler that decodes a message, checks the rights, makes one call and encodes the answer.
func backupRoute[T any, Request interface {
	*T
	message
}, Response message](g *Gateway, may func(*access.Holder, Request) error, call backupCall[Request, Response]) http.HandlerFunc {
	return g.handle(func(x *exchange, r *http.Request) error {
		x.streams = true // waits for the limit for transfers are no client latency
		defer g.backupCalls.Add(-1)
		if g.backupCalls.Add(1) > maxBackupCalls {
			return kverr.Retry(kverr.Busy, time.Second, "this gateway serves as many calls of backups and restores as it can")
		}
		body, release, err := g.readMessage(x, r)
		defer release()
		if err != nil {
			return err
		}
		req := Request(new(T))
		if err := decodeMessage(body, req); err != nil {
			return err
		}
		h, err := g.holder(r)
		if err != nil {
			return err
		}
		if err := may(h, req); err != nil {
			return err
		}
		ctx, cancel, err := g.backupContext(r)
		if err != nil {
			return err
		}
		defer cancel()
		resp, err := call(ctx, h, req)
		if err != nil {
			return err
		}
		return x.sendMessage(resp)
	})
}

// readMessage is readBody for a message. MaxBodyBytes may be as small as one value. So a message may exceed it by
// messageSlack, if the gateway holds no other body.
func (g *Gateway) readMessage(x *exchange, r *http.Request) (body []byte, release func(), err error) {
	limit := min(g.config.MaxBodyBytes, codec.MaxMessageBytes-messageSlack) + messageSlack
	tooLarge := kverr.Newf(kverr.ValueTooLarge, "this gateway takes at most %d bytes at once: for larger values, raise its --max-value-bytes", limit)
	excess := r.ContentLength - g.config.MaxBodyBytes
	if excess <= 0 || r.ContentLength > limit {
		return g.readBodyUpTo(x, r, limit, tooLarge)
	}
	g.bodyBytes.Add(-excess)
	defer g.bodyBytes.Add(excess)
	return g.readBodyUpTo(x, r, limit, tooLarge)
}

func (g *Gateway) backupContext(r *http.Request) (context.Context, context.CancelFunc, error) {
	q, err := parseQuery(r.URL.RawQuery, "timeout")
	if err != nil {
		return nil, nil, err
	}
	timeout, err := g.timeoutOf(r, &q)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(g.forwarding(r), cmp.Or(timeout, backupTimeout))
	return ctx, cancel, nil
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

func (x *exchange) sendMessage(m message) error {
	body, err := wire.Marshal(m)
	if err != nil {
		return err
	}
	x.Header().Set("Content-Type", api.ProtobufType)
	x.Header().Set("Content-Length", strconv.Itoa(len(body)))
	x.send(body)
	return nil
}

// Backups returns an error until there is a Backend, and if it does not implement BackupCalls.
func (o *Opening) Backups() (client.Backups, error) {
	if b := o.backend.Load(); b != nil {
		if calls, ok := (*b).(BackupCalls); ok {
			return calls.Backups()
		}
	}
	return client.Backups{}, errNoBackups
}

func viewBackups(notes *kringv1.BackupNotes) *api.Backups {
	if notes == nil {
		return nil
	}
	v := new(api.Backups)
	if millis := notes.GetNewestUnixMillis(); millis != 0 {
		v.Newest = time.UnixMilli(millis).UTC()
	}
	for _, r := range notes.GetRestores() {
		v.Restores = append(v.Restores, api.Restore{
			Moment: time.UnixMilli(r.GetMomentUnixMillis()).UTC(), Reported: time.UnixMilli(r.GetNotedUnixMillis()).UTC(),
			Progress: float64(r.GetDone()) / float64(max(r.GetPartitions(), 1)),
		})
	}
	return v
}
