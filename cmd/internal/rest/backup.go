package rest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/progress"
	"github.com/kringdb/kring/internal/wire"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// BackupClient has the calls of backups and restores. Each may be repeated, so it retries, with one gateway after the other.
type BackupClient struct {
	client       *Client
	timeout      time.Duration
	tokenFile    string
	token        atomic.Pointer[string]
	gatewayIndex atomic.Uint64 // selects the gateway
	everReached  atomic.Bool   // until then, an unreachable gateway is probably a wrong address
}

// BackupClient returns calls that fail after timeout, and keeps connections for parallel of them. Call it before any request.
func (c *Client) BackupClient(timeout time.Duration, parallel int) *BackupClient {
	return c.BackupClientWithTokenFile(timeout, parallel, "")
}

// BackupClientWithTokenFile is BackupClient for a token from a file. It reads the file again if a gateway refuses the
// token.
func (c *Client) BackupClientWithTokenFile(timeout time.Duration, parallel int, tokenFile string) *BackupClient {
	if t, ok := c.http.Transport.(*http.Transport); ok {
		t.MaxIdleConnsPerHost = parallel + 1
	}
	b := &BackupClient{client: c, timeout: timeout, tokenFile: tokenFile}
	b.token.Store(&c.token)
	return b
}

// Positions returns the positions of all partitions.
func (b *BackupClient) Positions(ctx context.Context, exact bool) (*kringv1.BackupPositions, error) {
	resp := new(kringv1.BackupPositions)
	return resp, b.post(ctx, api.BackupPositionsPath, &kringv1.BackupPositionsRequest{Exact: exact}, resp)
}

// ReadPage reads keys or log entries of a partition.
func (b *BackupClient) ReadPage(ctx context.Context, req *kringv1.ReadPageRequest) (*kringv1.ReadPageResponse, error) {
	resp := new(kringv1.ReadPageResponse)
	return resp, b.post(ctx, api.BackupPagePath, req, resp)
}

// Cut returns exact positions for a continuous backup.
func (b *BackupClient) Cut(ctx context.Context) (*kringv1.BackupPositions, error) {
	resp := new(kringv1.BackupPositions)
	return resp, b.post(ctx, api.BackupPositionsPath, &kringv1.BackupPositionsRequest{Exact: true, Stream: true}, resp)
}

// ReadLogs reads log entries of many partitions.
func (b *BackupClient) ReadLogs(ctx context.Context, req *kringv1.ReadLogsRequest) (*kringv1.LogPages, error) {
	resp := new(kringv1.LogPages)
	return resp, b.post(ctx, api.BackupLogsPath, req, resp)
}

// UpdateNotes changes the coordinators' notes and returns them.
func (b *BackupClient) UpdateNotes(ctx context.Context, req *kringv1.NoteBackupRequest) (*kringv1.BackupNotes, error) {
	resp := new(kringv1.BackupNotes)
	if proto.Size(req) == 0 { // it only reads
		return resp, b.post(ctx, api.BackupNotesPath, req, resp)
	}
	return resp, b.change(ctx, api.BackupNotesPath, req, resp)
}

// RestoreKeys writes keys.
func (b *BackupClient) RestoreKeys(ctx context.Context, req *kringv1.RestoreKeysRequest) (*kringv1.RestoreKeysResponse, error) {
	resp := new(kringv1.RestoreKeysResponse)
	return resp, b.change(ctx, api.RestoreKeysPath, req, resp)
}

// RaiseVersions makes partitions continue at higher versions.
func (b *BackupClient) RaiseVersions(ctx context.Context, req *kringv1.RaiseVersionsRequest) error {
	return b.change(ctx, api.RestoreVersionsPath, req, new(kringv1.RaiseVersionsResponse))
}

// HasKeys reports whether a key of a user begins with prefix. The gateways' own keys do not count.
func (b *BackupClient) HasKeys(ctx context.Context, prefix []byte) (bool, error) {
	return b.HasKeysAfterFence(ctx, prefix, 0)
}

// NodeStartIDs identifies the processes of the nodes that are up. It returns nothing if no coordinator answers.
func (b *BackupClient) NodeStartIDs(ctx context.Context) (starts []string, _ error) {
	var members api.Members
	err := b.get(ctx, api.MembersPath, &members)
	for _, n := range members.Nodes {
		if !n.IsDown() && n.Report != nil && !n.Report.Started.IsZero() {
			starts = append(starts, fmt.Sprintf("%s/%d/%d", n.Store, n.Boot, n.Report.Started.UnixMilli()))
		}
	}
	return starts, err
}

// Settings returns the settings of the cluster, and the limits for transfers.
func (b *BackupClient) Settings(ctx context.Context) (api.Settings, api.Limits, error) {
	var cluster api.Cluster
	var rebalance api.Rebalance
	err := b.get(ctx, api.RebalancePath, &rebalance)
	if err == nil {
		err = b.get(ctx, api.ClusterPath, &cluster)
	}
	return cluster.Settings, rebalance.Editable(), err
}

// SetLimits replaces the limits for transfers.
func (b *BackupClient) SetLimits(ctx context.Context, limits api.Limits) error {
	return b.retry(ctx, func(ctx context.Context, c *Client) error {
		_, err := c.SetLimits(ctx, limits)
		return err
	})
}

// Tokens returns the tokens with their hashes; nil: none was ever made.
func (b *BackupClient) Tokens(ctx context.Context) (*kringv1.AccessList, error) {
	resp := new(kringv1.ListTokensResponse)
	err := b.post(ctx, api.BackupTokensPath, new(kringv1.ListTokensRequest), resp)
	return resp.GetList(), err
}

// PutToken stores a token with its hash.
func (b *BackupClient) PutToken(ctx context.Context, token *kringv1.Token) error {
	return b.change(ctx, api.RestoreTokenPath, &kringv1.PutTokenRequest{Token: token}, new(kringv1.PutTokenResponse))
}

// AwaitTokens returns when all members use the newest list of tokens, or with an error after some seconds.
func (b *BackupClient) AwaitTokens(ctx context.Context) error {
	const limit, every = 10 * time.Second, 100 * time.Millisecond
	for end := time.Now().Add(limit); ; {
		var tokens api.Tokens
		switch err := b.get(ctx, api.TokensPath, &tokens); {
		case err != nil || len(tokens.Behind) == 0:
			return err
		case time.Now().After(end) || !backoff.Sleep(ctx, every):
			return fmt.Errorf("these members do not know them yet: %s", strings.Join(tokens.Behind, ", "))
		}
	}
}

func (b *BackupClient) get(ctx context.Context, path string, out any) error {
	return b.retry(ctx, func(ctx context.Context, c *Client) error { return c.JSON(ctx, path, nil, out) })
}

func (b *BackupClient) post(ctx context.Context, path string, req, resp proto.Message) error {
	return postWith(ctx, b.retry, path, req, resp)
}

// change is post for a call that changes something. If it ends without a clear answer after the answer to an attempt
// was lost, its error has the exit code for an unknown outcome.
func (b *BackupClient) change(ctx context.Context, path string, req, resp proto.Message) error {
	var lost atomic.Bool
	err := postWith(ctx, func(ctx context.Context, do attempt) error {
		return b.retry(ctx, func(ctx context.Context, c *Client) error {
			err := do(ctx, c)
			lost.CompareAndSwap(false, ExitCode(err) == exit.OutcomeUnknown)
			return err
		})
	}, path, req, resp)
	if p, ok := errors.AsType[*Problem](err); !lost.Load() || ok && !p.Retryable && p.Code != "" {
		return err
	}
	return exit.With(exit.OutcomeUnknown, err)
}

// attempt is one try of a call, at one gateway.
type attempt = func(context.Context, *Client) error

func postWith(ctx context.Context, run func(context.Context, attempt) error, path string, req, resp proto.Message) error {
	body, err := wire.Marshal(req)
	if err != nil {
		return err
	}
	var answer bytes.Buffer
	err = run(ctx, func(ctx context.Context, c *Client) error {
		r, err := c.Do(ctx, Request{Method: http.MethodPost, Path: path, Body: body, Header: http.Header{"Content-Type": {api.ProtobufType}}})
		if err != nil {
			return err
		}
		defer r.Body.Close()
		if r.Header.Get("Content-Type") != api.ProtobufType {
			return &Problem{Status: r.StatusCode}
		}
		answer.Reset()
		answer.Grow(int(min(max(r.ContentLength, 0), maxResponseBytes)) + bytes.MinRead)
		_, err = answer.ReadFrom(io.LimitReader(r.Body, maxResponseBytes))
		return err
	})
	if err != nil {
		return err
	}
	return wire.Unmarshal(answer.Bytes(), resp)
}

// retry gives each attempt half of the time, so that a gateway that fails leaves time for the next one. It leaves a gateway that
// hangs much sooner, because a continuous backup saves no moment meanwhile.
func (b *BackupClient) retry(ctx context.Context, attempt func(context.Context, *Client) error) error {
	end, livenessTimeout := time.Now().Add(b.timeout), initialProbeTimeout
	wait := backoff.Backoff{Base: 50 * time.Millisecond, Max: time.Second}
	for attempts, left := 1, 0; ; attempts++ {
		turn, bases, token := b.gatewayIndex.Load(), b.client.baseURLs, *b.token.Load()
		gateway := &Client{baseURLs: []*url.URL{bases[turn%uint64(len(bases))]}, http: b.client.http, token: token}
		began := time.Now()
		limited, cancel := progress.WithTimeout(ctx, b.timeout/2)
		hangs, err := gateway.callWithLivenessProbe(limited, livenessTimeout, attempt)
		cancel()
		end = end.Add(max(time.Since(began)-b.timeout/2, 0)) // An attempt takes longer only while its data moves.
		if hangs {                                           // the network or this machine may be slow instead
			left++
			if left%len(bases) == 0 {
				livenessTimeout *= 2
			}
		}
		var p *Problem
		if err == nil || errors.As(err, &p) {
			b.everReached.Store(true)
		}
		if lost := (*noResponseError)(nil); errors.As(err, &lost) {
			lost.kind = ErrUnreachable // the caller says what is done and what is not
		}
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case p != nil && p.Status == http.StatusUnauthorized && time.Now().Before(end) && b.renewToken(token):
			continue
		case p != nil && !p.Retryable && (p.Code != "" || p.Status < http.StatusInternalServerError):
			return err
		case !b.everReached.Load() && attempts-left >= len(bases):
			return err
		case time.Until(end) < b.timeout/10:
			return fmt.Errorf("the cluster has not served for %s (--timeout allows more): %w", b.timeout, err)
		}
		b.gatewayIndex.CompareAndSwap(turn, turn+1)
		backoff.Sleep(ctx, wait.Next())
	}
}

// renewToken reads the token's file, and reports whether it now has another token than the refused one.
func (b *BackupClient) renewToken(refused string) bool {
	token, err := readToken(b.tokenFile)
	if err != nil || b.tokenFile == "" || token == refused {
		return false // the refusal says more than this error
	}
	b.token.Store(&token)
	return true
}
