package client

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/internal/testkit/virtual"
	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// refuser is a coordinator that answers with one code after another, and repeats the last. At Deadline, it hangs.
type refuser struct {
	kringv1.UnimplementedOperationsServiceServer
	codes chan kverr.Code
}

func (s *refuser) StartOperation(
	ctx context.Context, _ *kringv1.StartOperationRequest,
) (*kringv1.StartOperationResponse, error) {
	code := <-s.codes
	if len(s.codes) == 0 {
		s.codes <- code
	}
	if code == kverr.Deadline {
		<-ctx.Done()
	}
	return nil, kverr.ToGRPC(kverr.New(code, "no"))
}

func TestOutcomeOfAFailedChange(t *testing.T) {
	for name, test := range map[string]struct {
		answers []kverr.Code // none: nothing listens
		dryRun  bool
		want    kverr.Code
	}{
		"no connection":      {want: kverr.Deadline},
		"no leader":          {answers: []kverr.Code{kverr.NotLeader}, want: kverr.Deadline},
		"no answer":          {answers: []kverr.Code{kverr.Deadline}, want: kverr.OutcomeUnknown},
		"dry run":            {answers: []kverr.Code{kverr.Deadline}, dryRun: true, want: kverr.Deadline},
		"leader fails":       {answers: []kverr.Code{kverr.Unavailable, kverr.NotLeader}, want: kverr.OutcomeUnknown},
		"a retry is refused": {answers: []kverr.Code{kverr.Deadline, kverr.Conflict}, want: kverr.Conflict},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				l, err := system.Listen("127.0.0.1:0")
				require.NoError(t, err)
				s := &refuser{codes: make(chan kverr.Code, len(test.answers))}
				for _, code := range test.answers {
					s.codes <- code
				}
				server, done := grpc.NewServer(codec.ServerOptions()...), make(chan struct{})
				kringv1.RegisterOperationsServiceServer(server, s)
				go func() { defer close(done); _ = server.Serve(l) }() // ends with Stop
				stop := func() { server.Stop(); <-done }
				defer stop()
				if len(test.answers) == 0 {
					stop()
				}
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				c := coordinators(t, StaticSeeds(l.Addr().String()))
				_, err = c.StartOperation(ctx, &kringv1.StartOperationRequest{DryRun: test.dryRun})
				requireCode(t, test.want, err)
			})
		})
	}
}
