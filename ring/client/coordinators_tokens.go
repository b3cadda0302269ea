package client

import (
	"context"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// PutToken adds a token, or replaces the one with the same name.
func (c *Coordinators) PutToken(ctx context.Context, req *kringv1.PutTokenRequest) (*kringv1.PutTokenResponse, error) {
	return changeWithFailover(ctx, c, coordinatorAPI.PutToken, req)
}

// RevokeToken removes a token.
func (c *Coordinators) RevokeToken(ctx context.Context, req *kringv1.RevokeTokenRequest) (*kringv1.RevokeTokenResponse, error) {
	resp, repeated, err := repeatChange(ctx, c, coordinatorAPI.RevokeToken, req)
	if err == nil {
		resp.Existed = resp.GetExisted() || repeated
	}
	return resp, err
}

// ListTokens returns all tokens without their secrets.
func (c *Coordinators) ListTokens(ctx context.Context, req *kringv1.ListTokensRequest) (*kringv1.ListTokensResponse, error) {
	return callWithFailover(ctx, c, coordinatorAPI.ListTokens, req, nil)
}
