package web

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"sync"
	"time"

	"github.com/go-chi/chi/v5"

	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/problem"
)

// dashboardPath is where the files of the dashboard are. The page itself is at /.
const (
	dashboardPath = "/dashboard/"
	dashboardPage = "index.html"
)

// dashboardPolicy allows the page to use only its own files and calls. It forbids inline scripts and styles, other
// hosts and frames.
const dashboardPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// dashboardTypes are the content types by file extension. The list of the operating system may lack some or have
// others.
var dashboardTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
}

//go:embed dashboard
var dashboardFiles embed.FS

type dashboardFile struct {
	body []byte
	etag string
}

// dashboard returns the dashboard's files by name.
var dashboard = sync.OnceValues(func() (map[string]dashboardFile, error) {
	entries, err := fs.ReadDir(dashboardFiles, "dashboard")
	if err != nil {
		return nil, err
	}
	files := make(map[string]dashboardFile, len(entries))
	for _, entry := range entries {
		if dashboardTypes[path.Ext(entry.Name())] == "" {
			continue
		}
		body, err := dashboardFiles.ReadFile("dashboard/" + entry.Name())
		if err != nil {
			return nil, err
		}
		sum := sha256.Sum256(body)
		files[entry.Name()] = dashboardFile{body, `"` + hex.EncodeToString(sum[:8]) + `"`}
	}
	return files, nil
})

// wantsPage reports whether the client accepts HTML, as a browser does.
func wantsPage(h http.Header) bool {
	return exchange.Accepts(h, "text/html")
}

// getDashboardFile serves all files except the page itself. The page works only at /, because its links are relative to
// /.
func (srv *Server) getDashboardFile(x *exchange.Exchange, r *http.Request) error {
	name := chi.URLParam(r, "file")
	if name == dashboardPage {
		return problem.NoRoute
	}
	return sendDashboard(x, r, name)
}

// sendDashboard sends one file. Browsers cache it, but ask each time whether it has changed, because an upgrade of the
// gateway also changes the page.
func sendDashboard(x *exchange.Exchange, r *http.Request, name string) error {
	files, err := dashboard()
	if err != nil {
		return fmt.Errorf("the dashboard's files cannot be read: %w", err)
	}
	file, ok := files[name]
	if !ok {
		return problem.NoRoute
	}
	header := x.Header()
	header["Content-Type"] = []string{dashboardTypes[path.Ext(name)]}
	x.NoCache()
	header["Content-Security-Policy"] = []string{dashboardPolicy}
	header["Referrer-Policy"] = []string{"no-referrer"}
	header["Etag"] = []string{file.etag}
	http.ServeContent(x, r, name, time.Time{}, bytes.NewReader(file.body))
	return nil
}
