package dashboard

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/go-chi/chi/v5"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
)

var (
	linked    = regexp.MustCompile(`(?:href|src)="([^"#]+)"|from '\./([^']+)'`)
	elsewhere = regexp.MustCompile(`https?://[^\s'"$]+`)
)

// TestDashboardFiles checks that the gateway serves every file that the page names. The only address of another host
// may be the namespace of SVG.
func TestDashboardFiles(t *testing.T) {
	c, err := core.New(core.DefaultConfig())
	require.NoError(t, err)
	pool, err := exchange.NewPool(c, func(*exchange.Exchange, bool) {})
	require.NoError(t, err)
	routes := exchange.Routes{Mux: chi.NewRouter()}
	routes.Get(Path+"{file}", SendFile)
	get := func(target string) *httptest.ResponseRecorder {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, target, nil)
		x := pool.Begin(w, r)
		defer x.Finish()
		routes.Mux.ServeHTTP(x, r)
		return w
	}
	files, err := readFiles()
	require.NoError(t, err)
	require.Greater(t, len(files), 5)
	for name, file := range files {
		if name != indexFile {
			a := get(Path + name)
			require.Equal(t, 200, a.Code, name)
			require.Equal(t, string(file.body), a.Body.String())
			require.Equal(t, contentSecurityPolicy, a.Header().Get("Content-Security-Policy"))
		}
		for _, link := range linked.FindAllStringSubmatch(string(file.body), -1) {
			require.Contains(t, files, strings.TrimPrefix(link[1]+link[2], Path[1:]), "%s names it", name)
		}
		for _, address := range elsewhere.FindAllString(string(file.body), -1) {
			require.Equal(t, "http://www.w3.org/2000/svg", address, name)
		}
	}
	for _, none := range []string{Path, Path + "none.js", Path + indexFile, Path + "dashboard.go", Path + "..%2fdoc.go"} {
		require.Equal(t, 404, get(none).Code, none)
	}
}
