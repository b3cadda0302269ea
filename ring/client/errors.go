package client

import (
	"context"
	"errors"
	"io"

	"github.com/kringdb/kring/proto/kverr"
)

// Errors to compare with errors.Is. Failed requests return a *kverr.Error, which holds more: see package kverr. After
// the context of a call has ended, errors.Is also finds context.Canceled or context.DeadlineExceeded.
var (
	// ErrNotFound: the key has no value.
	ErrNotFound error = kverr.New(kverr.NotFound, "")
	// ErrPreconditionFailed: the condition of a write does not hold. Nothing was written.
	ErrPreconditionFailed error = kverr.New(kverr.PreconditionFailed, "")
	// ErrOutcomeUnknown: the write may have been applied, or may still be. Repeat it with the same Once, or read first.
	ErrOutcomeUnknown error = kverr.New(kverr.OutcomeUnknown, "")
	// ErrUnavailable: no node can answer for the key now. A write was not applied.
	ErrUnavailable error = kverr.New(kverr.Unavailable, "")
	// ErrBusy: too many requests are in flight. A write was not applied.
	ErrBusy error = kverr.New(kverr.Busy, "")
	// ErrClosed: the client is closed.
	ErrClosed error = errClosed
)

// Retryable reports whether the same call may succeed later. It is false if the caller canceled the call or closed the
// client.
func Retryable(err error) bool {
	return err != nil && !errors.Is(err, context.Canceled) && kverr.Retryable(kverr.CodeOf(err))
}

// errClosed is final: unlike after Unavailable, the client does not retry.
var errClosed = kverr.New(kverr.Canceled, "the client is closed")

// errTimeout ends a call whose context has no deadline of its own.
var errTimeout = kverr.New(kverr.Deadline, "no answer within the client's timeout")

// contextError returns the error for a caller whose ctx has ended.
func contextError(ctx context.Context) *kverr.Error {
	if kverr.CodeOf(ctx.Err()) == kverr.Deadline {
		return kverr.New(kverr.Deadline, "no answer before the deadline")
	}
	return kverr.New(kverr.Canceled, "the caller canceled the request")
}

// errNodeGone ends requests on a connection that was closed because its node left the partition map or moved to another
// address.
var errNodeGone = kverr.New(kverr.Unavailable, "the node has gone or has moved to another address")

// errNodeUnresponsive ends requests to a node whose process answers nothing. The process is stopped or overloaded, or the network
// is cut and the connection has not noticed.
var errNodeUnresponsive = kverr.New(kverr.Unavailable, "the node gives no sign of life")

// errPrimaryChanged ends requests that waited at a node when the partition map named another primary.
var errPrimaryChanged = kverr.New(kverr.Unavailable, "another node has become primary meanwhile")

// streamLostError returns the error for requests whose stream has ended; err is the reason.
func streamLostError(err error) *kverr.Error {
	if errors.Is(err, io.EOF) {
		return kverr.New(kverr.Unavailable, "the node ended the stream in good order")
	}
	return kverr.Newf(kverr.Unavailable, "the stream to the node broke: %v", kverr.FromGRPC(err))
}
