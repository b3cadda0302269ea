package rest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Backups has the calls of backups and restores. Each may be repeated, so it retries, with one gateway after the other.
type Backups struct {
	gateways []*Client
	timeout  time.Duration
	turn     atomic.Uint64 // selects the gateway
	answered atomic.Bool   // until then, an unreachable gateway is probably a wrong address
}

// Backups returns calls that fail after timeout, and keeps connections for parallel of them. Call it before any request.
func (c *Client) Backups(timeout time.Duration, parallel int) *Backups {
	if t, ok := c.http.Transport.(*http.Transport); ok {
		t.MaxIdleConnsPerHost = parallel + 1
	}
	b := &Backups{timeout: timeout}
	for _, base := range c.bases {
		b.gateways = append(b.gateways, &Client{bases: []*url.URL{base}, http: c.http, token: c.token})
	}
	return b
}

// Positions returns the positions of all partitions.
func (b *Backups) Positions(ctx context.Context, exact bool) (*kringv1.BackupPositions, error) {
	resp := new(kringv1.BackupPositions)
	return resp, b.post(ctx, api.BackupPositionsPath, &kringv1.BackupPositionsRequest{Exact: exact}, resp)
}

// ReadPage reads keys or log entries of a partition.
func (b *Backups) ReadPage(ctx context.Context, req *kringv1.ReadPageRequest) (*kringv1.ReadPageResponse, error) {
	resp := new(kringv1.ReadPageResponse)
	return resp, b.post(ctx, api.BackupPagePath, req, resp)
}

// Note changes the coordinators' notes and returns them.
func (b *Backups) Note(ctx context.Context, req *kringv1.NoteBackupRequest) (*kringv1.BackupNotes, error) {
	resp := new(kringv1.BackupNotes)
	return resp, b.post(ctx, api.BackupNotesPath, req, resp)
}

// RestoreKeys writes keys.
func (b *Backups) RestoreKeys(ctx context.Context, req *kringv1.RestoreKeysRequest) (*kringv1.RestoreKeysResponse, error) {
	resp := new(kringv1.RestoreKeysResponse)
	return resp, b.post(ctx, api.RestoreKeysPath, req, resp)
}

// RaiseVersions makes partitions continue at higher versions.
func (b *Backups) RaiseVersions(ctx context.Context, req *kringv1.RaiseVersionsRequest) error {
	return b.post(ctx, api.RestoreVersionsPath, req, new(kringv1.RaiseVersionsResponse))
}

// HasKeys reports whether a key begins with prefix.
func (b *Backups) HasKeys(ctx context.Context, prefix []byte) (bool, error) {
	query := url.Values{"limit": {"1"}}
	if len(prefix) > 0 {
		query.Set("prefix_base64", Base64(prefix))
	}
	var keys api.Keys
	err := b.retry(ctx, func(ctx context.Context, c *Client) error { return c.JSON(ctx, api.KeysPath, query, &keys) })
	return len(keys.Keys) > 0, err
}

type message interface {
	MarshalVT() ([]byte, error)
	UnmarshalVTUnsafe([]byte) error
}

func (b *Backups) post(ctx context.Context, path string, req, resp message) error {
	body, err := req.MarshalVT()
	if err != nil {
		return err
	}
	var answer bytes.Buffer
	err = b.retry(ctx, func(ctx context.Context, c *Client) error {
		r, err := c.Do(ctx, Request{Method: http.MethodPost, Path: path, Body: body, Header: http.Header{"Content-Type": {api.ProtobufType}}})
		if err != nil {
			return err
		}
		defer r.Body.Close()
		if r.Header.Get("Content-Type") != api.ProtobufType {
			return &Problem{Status: r.StatusCode}
		}
		answer.Reset()
		answer.Grow(int(min(max(r.ContentLength, 0), maxAnswerBytes)) + bytes.MinRead)
		_, err = answer.ReadFrom(io.LimitReader(r.Body, maxAnswerBytes))
		return err
	})
	if err != nil {
		return err
	}
	return resp.UnmarshalVTUnsafe(answer.Bytes())
}

// retry gives each attempt half of the time, so that a gateway that hangs leaves time for the next one.
func (b *Backups) retry(ctx context.Context, attempt func(context.Context, *Client) error) error {
	end := time.Now().Add(b.timeout)
	wait := backoff.Backoff{Base: 50 * time.Millisecond, Max: time.Second}
	for attempts := 1; ; attempts++ {
		turn := b.turn.Load()
		limited, cancel := context.WithTimeout(ctx, b.timeout/2)
		err := attempt(limited, b.gateways[turn%uint64(len(b.gateways))])
		cancel()
		var p *Problem
		if err == nil || errors.As(err, &p) {
			b.answered.Store(true)
		}
		if lost := (*unanswered)(nil); errors.As(err, &lost) {
			lost.kind = ErrUnreachable // the caller says what is done and what is not
		}
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case p != nil && p.Code == "no_route":
			return errors.New("the gateway runs an older release, which has no backups: upgrade the cluster")
		case p != nil && !p.Retryable && (p.Code != "" || p.Status < http.StatusInternalServerError):
			return err
		case !b.answered.Load() && attempts >= len(b.gateways):
			return err
		case time.Until(end) < b.timeout/10:
			return fmt.Errorf("the cluster has not served for %s (--timeout allows more): %w", b.timeout, err)
		}
		b.turn.CompareAndSwap(turn, turn+1)
		backoff.Pause(ctx, wait.Next())
	}
}
