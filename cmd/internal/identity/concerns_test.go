package identity

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/concern"
)

func kindsOf(concerns []*kringv1.Concern) (kinds []concern.Kind) {
	for _, c := range concerns {
		kinds = append(kinds, concern.Kind(c.GetKind()))
	}
	return kinds
}

// TestCertificatesOfAnyOrigin uses one file as an identity and as the file of --https-cert.
func TestCertificatesOfAnyOrigin(t *testing.T) {
	dir := written(t, "prod", year)
	path, quiet := filepath.Join(dir, "node.pem"), slog.New(slog.DiscardHandler)
	file, err := Open(path, Node, "", quiet)
	require.NoError(t, err)
	web, err := NewWebCertificates(nil, WebFiles{Certificate: path}, nil, quiet)
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- file.Run(ctx, nil) }()
	defer func() { stop(); require.NoError(t, <-ended) }()

	sources := []func(time.Time) []*kringv1.Concern{file.Concerns, web.Concerns}
	for _, concerns := range sources {
		require.Empty(t, concerns(time.Now()))
		require.Equal(t, []concern.Kind{concern.CertificateExpires}, kindsOf(concerns(web.Expires().Add(-48*time.Hour))))
		require.Equal(t, []concern.Kind{concern.CertificateInvalid}, kindsOf(concerns(web.Expires().Add(time.Hour))))
	}
	whole, err := os.ReadFile(path)
	require.NoError(t, err)
	for _, text := range [][]byte{whole[:100], whole} {
		require.NoError(t, os.WriteFile(path, text, 0o600))
		for _, concerns := range sources {
			await.Until(t, "a file that would not load is reported", func() bool { return (len(concerns(time.Now())) == 0) == (len(text) == len(whole)) })
		}
	}
}
