package codec_test

import (
	"net/netip"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kringdb/kring/internal/testkit/memnet"
	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestStreamHasEndedOnceASendHasFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const address = "127.1.0.1:7200"
		network, clientIP := memnet.New(0), netip.MustParseAddr("127.1.0.2")
		listener, err := network.Host(netip.MustParseAddrPort(address).Addr()).Listen(address)
		require.NoError(t, err)
		server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
			return stream.SendMsg(&kringv1.FeedResponse{})
		}))
		served, client := make(chan error, 1), network.Host(clientIP)
		go func() { served <- server.Serve(listener) }()
		conn, err := grpc.NewClient("passthrough:///"+address, append(codec.DialOptions(),
			grpc.WithContextDialer(client.Dial), grpc.WithTransportCredentials(insecure.NewCredentials()))...)
		require.NoError(t, err)
		defer func() {
			require.NoError(t, conn.Close())
			server.Stop()
			require.NoError(t, <-served)
		}()
		open := func() kringv1.FeedService_FeedClient {
			stream, err := kringv1.NewFeedServiceClient(conn).Feed(t.Context())
			require.NoError(t, err)
			synctest.Wait()
			return stream
		}
		open()
		client.Pause(true)
		open() // its header blocks the writer of the connection
		unsent := open()
		network.Reset(clientIP)
		client.Pause(false)
		synctest.Wait()

		sendErr := unsent.Send(&kringv1.FeedRequest{})
		_, err = unsent.Recv()
		require.Error(t, sendErr)
		require.Error(t, err)
		_, err = open().Recv()
		require.NoError(t, err, "the next stream works")
	})
}
