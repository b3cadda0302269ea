package rest

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/internal/wire"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// ExportClient has the calls of backups that an export needs. They need only the right to read one prefix.
type ExportClient struct {
	backups *BackupClient
	prefix  []byte
}

// ExportClient returns calls that wait for failed gateways and nodes until timeout. Call it before any request.
func (c *Client) ExportClient(timeout time.Duration, prefix []byte) *ExportClient {
	backups := c.BackupClient(timeout, 1)
	backups.everReached.Store(true) // like a listing, it also waits for a gateway that starts
	return &ExportClient{backups: backups, prefix: prefix}
}

// Positions returns the positions of all partitions. Exact ones are those of one moment. It refuses a moment at which a
// restore has closed keys of the prefix, because the logs would add a part of them to a listing that has passed them.
func (e *ExportClient) Positions(ctx context.Context, exact bool) (*kringv1.BackupPositions, error) {
	resp := new(kringv1.BackupPositions)
	if err := e.post(ctx, api.BackupPositionsPath, &kringv1.BackupPositionsRequest{Exact: exact}, resp); err != nil {
		return nil, err
	}
	if restoring.ClosesPrefix(ring.Fence{Restoring: string(resp.GetRestoring())}, string(e.prefix)) {
		return nil, errors.New(restoring.ErrClosed.Message)
	}
	return resp, nil
}

// ReadLogs reads log entries of many partitions.
func (e *ExportClient) ReadLogs(ctx context.Context, req *kringv1.ReadLogsRequest) (*kringv1.LogPages, error) {
	resp := new(kringv1.LogPages)
	return resp, e.post(ctx, api.BackupLogsPath, req, resp)
}

// ReadPage reads the pages of a large collection.
func (e *ExportClient) ReadPage(ctx context.Context, req *kringv1.ReadPageRequest) (*kringv1.ReadPageResponse, error) {
	resp := new(kringv1.ReadPageResponse)
	return resp, e.post(ctx, api.BackupPagePath, req, resp)
}

func (e *ExportClient) post(ctx context.Context, path string, req, resp proto.Message) error {
	body, err := wire.Marshal(req)
	if err != nil {
		return err
	}
	header := http.Header{"Content-Type": {api.ProtobufType}, api.ExportPrefixHeader: {Base64(e.prefix)}}
	var answer []byte
	err = e.backups.retry(ctx, func(ctx context.Context, c *Client) error {
		r, err := c.Do(ctx, Request{Method: http.MethodPost, Path: path, Body: body, Header: header})
		if err != nil {
			return err
		}
		defer r.Body.Close()
		if r.Header.Get("Content-Type") != api.ProtobufType {
			return &Problem{Status: r.StatusCode}
		}
		answer, err = io.ReadAll(io.LimitReader(r.Body, maxResponseBytes))
		return err
	})
	if p, ok := errors.AsType[*Problem](err); ok && len(e.prefix) > 0 && strings.Contains(p.Detail, "--read ''") {
		return errors.New("the gateway is too old to export with a token for a prefix: upgrade the gateways")
	}
	if err != nil {
		return err
	}
	return wire.Unmarshal(answer, resp)
}
