package rest

import (
	"context"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/progress"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// ChangeFence changes who may write, if the fence still has the request's number.
func (b *BackupClient) ChangeFence(ctx context.Context, req *kringv1.ChangeFenceRequest) (*kringv1.FenceState, error) {
	resp := new(kringv1.FenceState)
	if req.GetNext() == nil && req.GetTokens() == nil { // it only reads
		return resp, b.post(ctx, api.RestoreFencePath, req, resp)
	}
	return resp, b.change(ctx, api.RestoreFencePath, req, resp)
}

// ReportStandby stores the progress of a standby, and returns the fence.
func (b *BackupClient) ReportStandby(ctx context.Context, req *kringv1.NoteStandbyRequest) (*kringv1.FenceState, error) {
	resp := new(kringv1.FenceState)
	return resp, b.post(ctx, api.RestoreProgressPath, req, resp)
}

// AwaitFence returns when the nodes obey a fence, and all earlier writes have ended. It names the nodes that are down.
func (b *BackupClient) AwaitFence(ctx context.Context, number uint64) (down []string, _ error) {
	resp := new(kringv1.AwaitFenceResponse)
	err := b.post(ctx, api.RestoreBarrierPath, &kringv1.AwaitFenceRequest{Number: number}, resp)
	return resp.GetDown(), err
}

// HasKeysAfterFence is HasKeys, once the nodes obey a fence. It needs only the right to read the range.
func (b *BackupClient) HasKeysAfterFence(ctx context.Context, prefix []byte, fence uint64) (bool, error) {
	resp := new(kringv1.CheckRangeResponse)
	err := b.post(ctx, api.RestoreRangePath, &kringv1.CheckRangeRequest{Prefix: prefix, Fence: fence}, resp)
	return resp.GetHasKeys(), err
}

// ReadStandbyRecord is AwaitFence, and then returns the keys that hold the record of a standby.
func (b *BackupClient) ReadStandbyRecord(ctx context.Context, number uint64) ([]*kringv1.BackupRecord, error) {
	resp := new(kringv1.AwaitFenceResponse)
	err := b.post(ctx, api.RestoreBarrierPath, &kringv1.AwaitFenceRequest{Number: number, WithRecord: true}, resp)
	return resp.GetRecord(), err
}

// ApplyChanges writes and deletes stored keys in a standby. It makes only one attempt: a gateway that hangs could apply the changes
// after later ones. So after an error, the caller must change the fence before it writes again.
func (b *BackupClient) ApplyChanges(ctx context.Context, req *kringv1.ApplyChangesRequest) error {
	return postWith(ctx, b.tryOnce, api.RestoreChangesPath, req, new(kringv1.ApplyChangesResponse))
}

// tryOnce is retry without a second attempt. After a failure, the next call tries another gateway.
func (b *BackupClient) tryOnce(ctx context.Context, do attempt) error {
	turn, bases := b.gatewayIndex.Load(), b.client.baseURLs
	gateway := &Client{baseURLs: bases[turn%uint64(len(bases)):][:1], http: b.client.http, token: *b.token.Load()}
	ctx, cancel := progress.WithTimeout(ctx, b.timeout/2)
	defer cancel()
	_, err := gateway.callWithLivenessProbe(ctx, initialProbeTimeout, do)
	if err != nil {
		b.gatewayIndex.CompareAndSwap(turn, turn+1)
	}
	return err
}
