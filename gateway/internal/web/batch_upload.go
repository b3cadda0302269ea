package web

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/proto/kverr"
)

const (
	batchIdleTimeout = time.Minute      // longest silence of the client between two lines
	discardTimeout   = 20 * time.Second // longest wait for the rest of an upload that will not run
	uploadBlockBytes = 16 << 10
)

// These errors end an upload.
var (
	errBodyIdle = kverr.Newf(kverr.BadRequest, "nothing arrived for %s: a client that waits for answers before it "+
		"sends more lines must set the header %s: true", batchIdleTimeout, api.DuplexHeader)
	errBodyCut = kverr.New(kverr.BadRequest, "the body ended early")
)

// upload is the body of a batch. One goroutine calls Read, and others may read ahead of it.
type upload struct {
	body    io.Reader
	control *http.ResponseController
	cancel  context.CancelCauseFunc // ends the reader's other waits

	turn          chan struct{} // holds a value while a goroutine reads the body
	deadlineSetAt time.Time     // guarded by turn
	receiving     atomic.Bool   // a read of the body is in progress

	ahead           spool
	arrived         chan struct{} // says that ahead has grown
	unread          []byte        // the rest of a block that Read has taken from ahead
	inBackground    atomic.Bool   // readAheadInBackground is running
	readAheadFailed atomic.Bool   // its last run has ended before the body, for lack of room
	background      sync.WaitGroup

	consumedBytes atomic.Int64          // bytes that Read has returned
	end           atomic.Pointer[error] // why the body has no more bytes: io.EOF, errBodyIdle or errBodyCut
	stopErr       atomic.Pointer[error] // why Read returns nothing more, not even what was read ahead
}

func newUpload(
	body io.Reader, control *http.ResponseController, memory *core.MemoryCharge, cancel context.CancelCauseFunc,
) *upload {
	return &upload{
		body: body, control: control, cancel: cancel,
		turn: make(chan struct{}, 1), ahead: spool{memory: memory}, arrived: make(chan struct{}, 1),
	}
}

// err returns why no further bytes will be taken from the connection, or nil.
func (u *upload) err() error {
	if why := cmp.Or(u.stopErr.Load(), u.end.Load()); why != nil {
		return *why
	}
	return nil
}

// hasEnded reports whether Read returns only bytes that have already arrived.
func (u *upload) hasEnded() bool { return u.err() != nil }

// endedByDeadline reports whether the gateway has ended the upload, and not the client.
func (u *upload) endedByDeadline() bool {
	why := u.err()
	return why != nil && !errors.Is(why, io.EOF) && !errors.Is(why, errBodyCut)
}

// isDrained reports whether the gateway has read all that the client has sent.
func (u *upload) isDrained() bool { return u.receiving.Load() || errors.Is(u.err(), io.EOF) }

// Read implements io.Reader.
func (u *upload) Read(into []byte) (n int, err error) {
	defer func() { u.consumedBytes.Add(int64(n)) }()
	for len(u.unread) == 0 && u.stopErr.Load() == nil {
		if u.unread, err = u.ahead.pop(); err != nil {
			return 0, err
		} else if u.unread != nil {
			continue
		}
		select {
		case <-u.arrived:
		case u.turn <- struct{}{}:
			if u.ahead.size() == 0 {
				n, err = u.receive(into)
				<-u.turn
				return n, err
			}
			<-u.turn
		}
	}
	if why := u.stopErr.Load(); why != nil {
		return 0, *why
	}
	n = copy(into, u.unread)
	u.unread = u.unread[n:]
	return n, nil
}

// receive reads from the connection, and waits for up to batchIdleTimeout. The caller must have the turn.
func (u *upload) receive(into []byte) (int, error) {
	if now := time.Now(); now.Sub(u.deadlineSetAt) > time.Second && !u.hasEnded() {
		u.setDeadline(now.Add(batchIdleTimeout))
		u.deadlineSetAt = now
	}
	if err := u.err(); err != nil {
		return 0, err
	}
	u.receiving.Store(true)
	n, err := u.body.Read(into)
	u.receiving.Store(false)
	switch {
	case u.stopErr.Load() != nil: // the answer may have begun, so these bytes cannot be trusted
		return 0, u.err()
	case err == nil:
		return n, nil
	case errors.Is(err, io.EOF):
		err = io.EOF
		u.setDeadline(time.Time{}) // if it stayed, it would cancel the request's context while the cluster works
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = errBodyIdle
	default:
		err = errBodyCut
	}
	u.end.Store(&err)
	return n, err
}

func (u *upload) setDeadline(t time.Time) {
	_ = u.control.SetReadDeadline(t) // it fails only without a connection, and then no read blocks
}

// readAhead reads the rest of the body into memory, and returns nil once the upload has ended. It returns
// errBatchTooLarge if the rest takes limit bytes, and any error of reserve.
func (u *upload) readAhead(limit int, reserve func(bytes int) error) (err error) {
	buffer := make([]byte, uploadBlockBytes)
	for err == nil && !u.hasEnded() {
		if u.ahead.size() >= limit {
			return errBatchTooLarge
		}
		u.turn <- struct{}{}
		if n, _ := u.receive(buffer); n > 0 { // Read returns the error, after all bytes
			err = u.ahead.push(reserve, compress(buffer[:n]))
		}
		<-u.turn
		select {
		case u.arrived <- struct{}{}:
		default:
		}
	}
	if u.hasEnded() {
		return nil
	}
	return err
}

// readAheadInBackground reads ahead until the body ends, limit bytes wait, or the gateway has no memory to spare.
// It reports whether it has begun, which it does not while an earlier call still reads.
func (u *upload) readAheadInBackground(limit int) bool {
	if u.inBackground.Swap(true) {
		return false
	}
	u.readAheadFailed.Store(false)
	u.background.Go(func() {
		defer u.inBackground.Store(false)
		err := u.readAhead(limit, func(bytes int) error {
			if u.ahead.memory.TryAdd(bytes) {
				return nil
			}
			return core.ErrNoMemory
		})
		u.readAheadFailed.Store(err != nil) // Read continues where it has stopped
	})
	return true
}

// wait returns when nothing reads in the background. The upload must have ended.
func (u *upload) wait() { u.background.Wait() }

// discard is stop, but first drops the rest of the body. Most clients and proxies read an answer only after they have
// sent everything.
func (u *upload) discard(why error) {
	defer time.AfterFunc(discardTimeout, func() { u.stop(why) }).Stop()
	u.turn <- struct{}{}
	defer func() { <-u.turn }()
	for buffer := make([]byte, uploadBlockBytes); !u.hasEnded(); {
		_, _ = u.receive(buffer) // an error ends the upload
	}
	u.stop(why)
}

// stop makes this and every later Read return why, or the reason of an earlier stop.
func (u *upload) stop(why error) {
	u.stopErr.CompareAndSwap(nil, &why)
	u.cancel(why)
	u.setDeadline(time.Unix(1, 0))
}
