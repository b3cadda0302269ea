package identity

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// writePair writes tls.crt and tls.key to a new directory, with this modification time.
func writePair(t *testing.T, name string, at time.Time) (dir string) {
	t.Helper()
	leaf, key, err := sign(&x509.Certificate{Subject: pkix.Name{CommonName: name}}, year, nil, nil)
	require.NoError(t, err)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	dir = t.TempDir()
	for file, block := range map[string]*pem.Block{"tls.crt": {Type: blockCertificate, Bytes: leaf.Raw}, "tls.key": {Type: blockKey, Bytes: der}} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, file), pem.EncodeToMemory(block), 0o600))
		require.NoError(t, os.Chtimes(filepath.Join(dir, file), at, at))
	}
	return dir
}

func filesIn(dir string) WebFiles {
	return WebFiles{Certificate: filepath.Join(dir, "tls.crt"), Key: filepath.Join(dir, "tls.key")}
}

// shown returns the name in the certificate that a client gets for a host.
func shown(t *testing.T, w *WebCertificates, host string) string {
	t.Helper()
	w.lastRefresh = time.Time{} // as if the last look at the files was long ago
	c, err := w.getCertificate(&tls.ClientHelloInfo{ServerName: host})
	require.NoError(t, err)
	return c.Leaf.Subject.CommonName
}

// TestRenewalOfSeparateFiles renews the files as Kubernetes does, by a link, and then one after the other.
func TestRenewalOfSeparateFiles(t *testing.T) {
	began, link := time.Now(), filepath.Join(t.TempDir(), "data")
	require.NoError(t, os.Symlink(writePair(t, "first", began), link))
	w, err := NewWebCertificates(nil, filesIn(link), nil, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	require.Equal(t, "first", shown(t, w, ""))

	require.NoError(t, os.Remove(link))
	require.NoError(t, os.Symlink(writePair(t, "second", began.Add(time.Second)), link))
	require.Equal(t, "second", shown(t, w, ""))

	third := filesIn(writePair(t, "third", began.Add(2*time.Second)))
	require.NoError(t, os.Rename(third.Key, filesIn(link).Key))
	require.Equal(t, "second", shown(t, w, ""))
	require.NotEmpty(t, w.Concerns(began), "the files would not load at a restart")
	require.NoError(t, os.Rename(third.Certificate, filesIn(link).Certificate))
	require.Equal(t, "third", shown(t, w, ""))
	require.Empty(t, w.Concerns(began))

	_, err = NewWebCertificates(nil, WebFiles{Key: third.Key}, nil, slog.New(slog.DiscardHandler))
	require.ErrorContains(t, err, "--https-key needs --https-cert")
}

func TestOwnCertificateBesideAFile(t *testing.T) {
	files, quiet := filesIn(writePair(t, "public", time.Now())), slog.New(slog.DiscardHandler)
	w, err := NewWebCertificates(opened(t, written(t, "prod", year), Gateway), files, nil, quiet)
	require.NoError(t, err)
	require.NoError(t, w.IssueFor([]string{"kring-gateway"}))
	require.Equal(t, "Kring gateway of prod", shown(t, w, "Kring-Gateway"))
	require.Equal(t, "public", shown(t, w, "kv.example.org"))
	require.Equal(t, "public", shown(t, w, ""))

	w, err = NewWebCertificates(nil, files, nil, quiet)
	require.NoError(t, err)
	require.ErrorContains(t, w.IssueFor([]string{"kring-gateway"}), "needs --identity")
}
