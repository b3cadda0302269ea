package identity

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/proto/guard"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

const year = 365 * 24 * time.Hour

// written returns a folder with the identities of a cluster.
func written(t *testing.T, cluster string, valid time.Duration) string {
	t.Helper()
	a, err := NewAuthority(cluster, valid)
	require.NoError(t, err)
	dir := filepath.Join(t.TempDir(), cluster)
	require.NoError(t, Write(dir, a.Identities(), a.ClientCAs()))
	return dir
}

func opened(t *testing.T, dir string, role Role) *File {
	t.Helper()
	f, err := Open(filepath.Join(dir, string(role)+".pem"), role, "", slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	return f
}

func TestFiles(t *testing.T) {
	dir := written(t, "prod", year)
	for _, role := range Roles() {
		path := filepath.Join(dir, string(role)+".pem")
		info, err := os.Stat(path)
		require.NoError(t, err)
		mode := os.FileMode(0o640) // the group of the services may read it
		if role == Admin {
			mode = 0o600
		}
		require.Equal(t, mode, info.Mode().Perm(), role)
		id := opened(t, dir, role).Current()
		require.Equal(t, role, id.Role)
		require.Equal(t, "prod", id.Cluster)
		require.Equal(t, opened(t, dir, Node).Current().Digest(), id.Digest())
		require.Equal(t, role == Gateway, id.WebKey != nil)
	}
	_, err := Open(filepath.Join(dir, "node.pem"), Gateway, "", nil)
	require.ErrorContains(t, err, "use gateway.pem")
	_, err = Open(filepath.Join(dir, "node.pem"), Node, "test", nil)
	require.ErrorContains(t, err, "belongs to the cluster prod")
	_, err = Open(filepath.Join(written(t, "old", -time.Hour), "node.pem"), Node, "", nil)
	require.ErrorContains(t, err, "expired on")
	_, err = Open(filepath.Join(dir, "ca.pem"), Node, "", nil)
	require.ErrorContains(t, err, "no identity file")
}

// TestWrongClock opens an identity on a machine whose clock is far behind, as it is in a synctest bubble.
func TestWrongClock(t *testing.T) {
	dir := written(t, "prod", year)
	synctest.Test(t, func(t *testing.T) {
		_, err := Open(filepath.Join(dir, "node.pem"), Node, "", nil)
		require.ErrorContains(t, err, "the clock of this machine says 2000-01-01: set the clock")
	})
}

// TestHalfAFileIsRefused, wherever it ends.
func TestHalfAFileIsRefused(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(written(t, "prod", year), "gateway.pem"))
	require.NoError(t, err)
	whole := strings.LastIndex(string(text), "-----END") + len("-----END KRING CHECKSUM-----")
	for end := 0; end < whole; end += 7 {
		_, err := Parse(text[:end])
		require.Error(t, err, "%d of %d bytes", end, len(text))
	}
	_, err = Parse(text)
	require.NoError(t, err)
	_, err = Parse(bytes.Replace(text, []byte("KRING GOSSIP KEY"), []byte("KRING GOSSIP kEY"), 1))
	require.Error(t, err)
}

func FuzzParse(f *testing.F) {
	a, err := NewAuthority("prod", year)
	require.NoError(f, err)
	text, err := a.Identity(Gateway).Encode()
	require.NoError(f, err)
	f.Add(text)
	f.Fuzz(func(_ *testing.T, text []byte) { _, _ = Parse(text) }) // it must not panic
}

// server runs a gRPC server with every service, none of which is implemented.
func server(t *testing.T, s Security) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	options := append(s.ServerOptions(), guard.ServerOptions(func(ctx context.Context, _ string, _ guard.Token) (context.Context, error) {
		return ctx, kverr.New(kverr.Unauthenticated, "no token")
	}, func(context.Context, string, guard.Caller, error) {})...)
	g := grpc.NewServer(options...)
	kringv1.RegisterCoordinatorServiceServer(g, kringv1.UnimplementedCoordinatorServiceServer{})
	kringv1.RegisterCoordinatorsServiceServer(g, kringv1.UnimplementedCoordinatorsServiceServer{})
	kringv1.RegisterOperationsServiceServer(g, kringv1.UnimplementedOperationsServiceServer{})
	kringv1.RegisterAccessServiceServer(g, kringv1.UnimplementedAccessServiceServer{})
	kringv1.RegisterDataServiceServer(g, kringv1.UnimplementedDataServiceServer{})
	kringv1.RegisterPeerServiceServer(g, kringv1.UnimplementedPeerServiceServer{})
	kringv1.RegisterRecordsServiceServer(g, kringv1.UnimplementedRecordsServiceServer{})
	kringv1.RegisterRelayServiceServer(g, kringv1.UnimplementedRelayServiceServer{})
	kringv1.RegisterFeedServiceServer(g, kringv1.UnimplementedFeedServiceServer{})
	kringv1.RegisterBackupServiceServer(g, kringv1.UnimplementedBackupServiceServer{})
	kringv1.RegisterBackupControlServiceServer(g, kringv1.UnimplementedBackupControlServiceServer{})
	kringv1.RegisterDiagnosisServiceServer(g, kringv1.UnimplementedDiagnosisServiceServer{})
	kringv1.RegisterCheckServiceServer(g, kringv1.UnimplementedCheckServiceServer{})
	kringv1.RegisterUsageServiceServer(g, kringv1.UnimplementedUsageServiceServer{})
	kringv1.RegisterClientServiceServer(g, kringv1.UnimplementedClientServiceServer{})
	kringv1.RegisterFenceServiceServer(g, kringv1.UnimplementedFenceServiceServer{})
	kringv1.RegisterFenceControlServiceServer(g, kringv1.UnimplementedFenceControlServiceServer{})
	ended := make(chan error, 1)
	go func() { ended <- g.Serve(l) }()
	t.Cleanup(func() { g.Stop(); require.NoError(t, <-ended) })
	return l.Addr().String()
}

// call makes one call, and returns its status.
func call(t *testing.T, address, method string, options []grpc.DialOption) *status.Status {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+address, options...)
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method)
	if err == nil {
		if err = errors.Join(stream.SendMsg(&kringv1.GetClusterRequest{}), stream.CloseSend()); err == nil || errors.Is(err, io.EOF) {
			err = stream.RecvMsg(&kringv1.GetClusterResponse{})
		}
	}
	return status.Convert(err)
}

// TestEveryMethodAndRole calls every method with every identity over TLS.
func TestEveryMethodAndRole(t *testing.T) {
	slowtest.Mark(t)
	dir := written(t, "prod", year)
	address := server(t, Security{File: opened(t, dir, Node)})
	for _, role := range Roles() {
		options := Security{File: opened(t, dir, role)}.DialOptions(Node)
		for _, method := range guard.Methods() {
			want := codes.Unauthenticated // the token decides, and there is none
			switch needs, err := (guard.Caller{Roles: guard.RoleNamed(string(role))}).Decide(method); {
			case err != nil:
				want = codes.PermissionDenied
			case needs == guard.NoToken:
				want = codes.Unimplemented
			}
			require.Equal(t, want, call(t, address, method, options).Code(), "%s calls %s", role, method)
		}
	}
	clients, err := client.Security{CAFile: filepath.Join(dir, "ca.pem")}.DialOptions()
	require.NoError(t, err)
	require.Equal(t, codes.Unauthenticated, call(t, address, kringv1.DataService_Batch_FullMethodName, clients).Code())
	require.Equal(t, codes.PermissionDenied, call(t, address, kringv1.PeerService_Exchange_FullMethodName, clients).Code())
}

func TestForeignMembersAreRefused(t *testing.T) {
	dir := written(t, "prod", year)
	address := server(t, Security{File: opened(t, dir, Node)})
	const method = kringv1.PeerService_Exchange_FullMethodName
	plain := []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}
	for why, options := range map[string][]grpc.DialOption{
		"plain text":                           plain,
		"a cluster of the same name":           Security{File: opened(t, written(t, "prod", year), Node)}.DialOptions(Node),
		"another cluster":                      Security{File: opened(t, written(t, "test", year), Node)}.DialOptions(Node),
		"a client that expects a coordinator":  Security{File: opened(t, dir, Node)}.DialOptions(Coordinator),
		"a member that still sends plain text": Security{File: opened(t, dir, Node), SendPlain: true}.DialOptions(Node),
	} {
		require.Equal(t, codes.Unavailable, call(t, address, method, options).Code(), why)
	}
	conn, err := tls.Dial("tcp", address, &tls.Config{MaxVersion: tls.VersionTLS12, InsecureSkipVerify: true}) //nolint:gosec // it must fail
	if err == nil {
		conn.Close()
	}
	require.ErrorContains(t, err, "protocol version")

	// While a cluster moves to TLS, its members accept both.
	both := server(t, Security{File: opened(t, dir, Node), AcceptPlain: true})
	require.Equal(t, codes.Unimplemented, call(t, both, method, plain).Code())
	require.Equal(t, codes.Unimplemented, call(t, both, method, Security{File: opened(t, dir, Node)}.DialOptions(Node)).Code())
}

// TestRotation: members with the files of neighbouring steps always accept each other, and those of the last step refuse
// the old identities.
func TestRotation(t *testing.T) {
	dir := written(t, "prod", year)
	previous, first := opened(t, dir, Node), opened(t, dir, Node)
	const method = kringv1.PeerService_Exchange_FullMethodName
	for _, want := range []RotationStep{StepAcceptNew, StepPresentNew, StepRequireNew} {
		step, err := Rotate(dir, year)
		require.NoError(t, err)
		require.Equal(t, want, step)
		now := opened(t, dir, Node)
		for _, pair := range [][2]*File{{previous, now}, {now, previous}} {
			require.Equal(t, codes.Unimplemented, call(t, server(t, Security{File: pair[0]}), method, Security{File: pair[1]}.DialOptions(Node)).Code(), "step %d", step)
			require.Subset(t, asTexts(pair[0].Current().GossipKeys), asTexts(pair[1].Current().GossipKeys[:1]), "step %d", step)
		}
		// A running member takes the new file over.
		require.NotEqual(t, previous.Current().Digest(), now.Current().Digest())
		previous = now
	}
	require.Equal(t, codes.Unavailable, call(t, server(t, Security{File: previous}), method, Security{File: first}.DialOptions(Node)).Code())
	require.NoDirExists(t, filepath.Join(dir, nextFolder))

	var used *Identity
	require.NoError(t, first.Refresh(func(id *Identity) error { used = id; return nil }))
	require.Equal(t, previous.Current().Digest(), used.Digest())
	require.Equal(t, previous.Current().Digest(), first.Current().Digest())
	require.NoError(t, os.WriteFile(filepath.Join(dir, "node.pem"), []byte("half"), 0o600))
	require.Error(t, first.Refresh(nil))
	require.Equal(t, previous.Current().Digest(), first.Current().Digest(), "an invalid file changes nothing")
}

func asTexts(keys [][]byte) (out []string) {
	for _, k := range keys {
		out = append(out, fmt.Sprintf("%x", k))
	}
	return out
}

// TestOwnCertificate replaces the certificate for HTTPS while a gateway runs. An invalid one changes nothing.
func TestOwnCertificate(t *testing.T) {
	path := filepath.Join(t.TempDir(), "web.pem")
	write := func(text []byte, at time.Time) {
		require.NoError(t, os.WriteFile(path, text, 0o600))
		require.NoError(t, os.Chtimes(path, at, at))
	}
	pair := func(name string) []byte {
		leaf, key, err := sign(&x509.Certificate{Subject: pkix.Name{CommonName: name}}, year, nil, nil)
		require.NoError(t, err)
		der, err := x509.MarshalPKCS8PrivateKey(key)
		require.NoError(t, err)
		return append(pem.EncodeToMemory(&pem.Block{Type: blockCertificate, Bytes: leaf.Raw}),
			pem.EncodeToMemory(&pem.Block{Type: blockKey, Bytes: der})...)
	}
	began := time.Now()
	write(pair("first"), began)
	w, err := NewWebCertificates(nil, WebFiles{Certificate: path}, nil, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	shows := func(name string) {
		t.Helper()
		w.lastRefresh = time.Time{} // as if the last look at the file was long ago
		c, err := w.getCertificate(nil)
		require.NoError(t, err)
		require.Equal(t, name, c.Leaf.Subject.CommonName)
	}
	shows("first")
	write(pair("second"), began.Add(time.Second))
	shows("second")
	write([]byte("half"), began.Add(2*time.Second))
	shows("second")
}

func TestPlainRequestToHTTPS(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := &http.Server{ReadHeaderTimeout: time.Minute}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(opened(t, written(t, "prod", year), Node).Listener(l)) }()
	response, err := http.Get("http://" + l.Addr().String())
	require.NoError(t, err)
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.Equal(t, http.StatusBadRequest, response.StatusCode)
	require.Contains(t, string(body), "write https://")
	require.NoError(t, server.Close())
	require.ErrorIs(t, <-ended, http.ErrServerClosed)
}

// TestRaftConnections: coordinators accept only each other.
func TestRaftConnections(t *testing.T) {
	dir := written(t, "prod", year)
	talk := func(to, from Security) error {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		defer l.Close()
		heard := make(chan error, 1)
		go func() {
			conn, err := l.Accept()
			if err == nil {
				conn = to.Accepted(conn)
				_, err = io.ReadFull(conn, make([]byte, 5))
				conn.Close()
			}
			heard <- err
		}()
		raw, err := net.Dial("tcp", l.Addr().String())
		require.NoError(t, err)
		conn, err := from.Dialed(raw)
		if err == nil {
			_, err = conn.Write([]byte("hello"))
			defer conn.Close()
		}
		if herr := <-heard; herr != nil {
			return herr
		}
		return err
	}
	coordinator := Security{File: opened(t, dir, Coordinator)}
	require.NoError(t, talk(coordinator, coordinator))
	require.Error(t, talk(coordinator, Security{}))
	require.ErrorContains(t, talk(coordinator, Security{File: opened(t, dir, Node)}), "takes no part")
	require.Error(t, talk(coordinator, Security{File: opened(t, written(t, "prod", year), Coordinator)}))
	moving := coordinator
	moving.AcceptPlain = true
	require.NoError(t, talk(moving, Security{}))
	require.NoError(t, talk(moving, coordinator))
}
