package client

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/kringdb/kring/proto/kverr"
)

// changeWithFailover is callWithFailover for a change by an operator. If a coordinator may have decided the request, a
// failure to get a final answer has the code OutcomeUnknown. That includes a refusal with Unavailable: a follower whose
// leader has failed gives the same code.
func changeWithFailover[Request, Response any](
	ctx context.Context, c *Coordinators,
	call func(coordinatorAPI, context.Context, Request, ...grpc.CallOption) (Response, error), req Request,
) (Response, error) {
	resp, _, err := repeatChange(ctx, c, call, req)
	return resp, err
}

// repeatChange is changeWithFailover, and reports whether an attempt without an answer may have made the change.
func repeatChange[Request, Response any](
	ctx context.Context, c *Coordinators,
	call func(coordinatorAPI, context.Context, Request, ...grpc.CallOption) (Response, error), req Request,
) (_ Response, mayBeDecided bool, _ error) {
	attempt := func(api coordinatorAPI, ctx context.Context, req Request, _ ...grpc.CallOption) (Response, error) {
		var receiver peer.Peer // stays empty without a connection
		resp, err := call(api, ctx, req, grpc.Peer(&receiver))
		switch kverr.CodeOf(kverr.FromGRPC(err)) {
		case kverr.Unavailable, kverr.Deadline, kverr.Canceled:
			mayBeDecided = mayBeDecided || receiver.Addr != nil
		}
		return resp, err
	}
	resp, err := callWithFailover(ctx, c, attempt, req, nil)
	if mayBeDecided && shouldTryNextCoordinator(err) {
		err = kverr.New(kverr.OutcomeUnknown, "the change may or may not have happened: "+kverr.As(err).Message)
	}
	return resp, mayBeDecided, err
}
