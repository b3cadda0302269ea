package collections

import (
	"context"
	"errors"
	"time"

	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/internal/tree"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

var errRawTree = kverr.New(kverr.BadRequest, "the backup has large Redis collections: restore it with the kring command of this release or a later one")

// RestoreKeys is client.Backups.RestoreKeys. A part of a tree must be the only record of its request.
func (s Store) RestoreKeys(ctx context.Context, b client.Backups, req *kringv1.RestoreKeysRequest) (*kringv1.RestoreKeysResponse, error) {
	ctx = restoring.WithPass(ctx, req.GetFence())
	for _, r := range req.GetRecords() {
		switch contentType := r.GetAttributes().GetContentType(); {
		case req.GetDryRun():
		case tree.IsPart(contentType) && len(req.GetRecords()) == 1:
			return s.restorePart(ctx, b, req)
		case tree.IsPart(contentType), isHiddenKey(r.GetKey()):
			return nil, errRawTree
		case tree.IsHead(contentType):
			if head, _ := tree.ParseHead(string(r.GetValue())); head.Name != "" {
				return nil, errRawTree
			}
		}
	}
	return b.RestoreKeys(ctx, req)
}

func (s Store) restorePart(ctx context.Context, b client.Backups, req *kringv1.RestoreKeysRequest) (*kringv1.RestoreKeysResponse, error) {
	// A dry run counts the record against the limit for transfers.
	resp, err := b.RestoreKeys(ctx, &kringv1.RestoreKeysRequest{ClusterId: req.GetClusterId(), Records: req.GetRecords(), DryRun: true})
	if err != nil || len(resp.GetPostponed()) > 0 || resp.GetExisted() > 0 && !req.GetOverwrite() {
		return resp, err
	}
	r := req.GetRecords()[0]
	stored := r.GetAttributes()
	attributes := client.Attributes{ContentType: stored.GetContentType(), ContentEncoding: stored.GetContentEncoding(), Metadata: stored.GetMetadata()}
	if millis := stored.GetExpiresUnixMillis(); millis != 0 {
		attributes.Expires = time.UnixMilli(int64(millis))
	}
	_, err = s.Put(ctx, r.GetKey(), r.GetValue(), client.WithAttributes(attributes), client.NoDefaultTTL(),
		client.If(client.Condition{IfAbsent: !req.GetOverwrite()}))
	if errors.Is(err, client.ErrPreconditionFailed) {
		return &kringv1.RestoreKeysResponse{Existed: 1}, nil
	}
	return new(kringv1.RestoreKeysResponse), err
}

// MaxValueBytesFor returns the limit for a value with a content type. A part of a collection can hold the largest element.
func MaxValueBytesFor(contentType string, maxValue int64) int64 {
	if tree.IsPart(contentType) {
		return tree.PartFactor * maxValue
	}
	return maxValue
}
