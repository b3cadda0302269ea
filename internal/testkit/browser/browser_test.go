package browser_test

import (
	"crypto/sha256"
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

func TestFilesAreUnchanged(t *testing.T) {
	sums, err := os.ReadFile("axe-core/SHA256SUMS")
	require.NoError(t, err)
	for line := range strings.Lines(string(sums)) {
		want, name, ok := strings.Cut(strings.TrimSpace(line), "  ")
		require.True(t, ok)
		data, err := os.ReadFile(filepath.Join("axe-core", name))
		require.NoError(t, err)
		sum := sha256.Sum256(data)
		require.Equal(t, want, hex.EncodeToString(sum[:]), name)
	}
}

// TestFaultsAreFound checks that a page with one fault of each kind reports each of them once.
func TestFaultsAreFound(t *testing.T) {
	slowtest.Mark(t)
	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/":
			w.Header().Set("Content-Security-Policy", "default-src 'none'; script-src 'self'")
			_, _ = io.WriteString(w, `<!doctype html><title>t</title><link rel="icon" href="data:,"><input><script>1</script><script src="/script.js"></script>`)
		case "/script.js":
			w.Header().Set("Content-Type", "text/javascript")
			_, _ = io.WriteString(w, "console.error('said', 1); throw new Error('thrown')")
		default:
			http.NotFound(w, r)
		}
	}))
	defer s.Close()
	p := browser.Open(t)
	p.Navigate(s.URL)
	p.Eval("fetch('"+other.URL+"').catch(() => {})", nil)
	all := strings.Join(p.Faults(), "\n")
	for _, fault := range []string{`"said" 1`, "thrown", "Content Security Policy", other.URL} {
		require.Contains(t, all, fault)
	}
	require.Empty(t, p.Faults())
	require.Len(t, p.ScriptErrors(), 1, "Faults leaves it for the end of the test")
	require.Contains(t, strings.Join(p.Audit(), "\n"), "label: ", "the field has no name")
}
