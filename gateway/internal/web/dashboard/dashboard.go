// Package dashboard serves the files of the page that a browser gets at /. The page reads the cluster through REST.
package dashboard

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

// Path is where the files of the dashboard are. The page itself is at /.
const (
	Path      = "/dashboard/"
	indexFile = "index.html"
)

// contentSecurityPolicy allows the page to use only its own files and calls. It forbids inline scripts and styles, other
// hosts and frames.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// contentTypes are the content types by file extension. The list of the operating system may lack some or have
// others.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
}

//go:embed *.html *.css *.js *.svg
var embedded embed.FS

type servedFile struct {
	body []byte
	etag string
}

// readFiles returns the dashboard's files by name.
var readFiles = sync.OnceValues(func() (map[string]servedFile, error) {
	entries, err := fs.ReadDir(embedded, ".")
	if err != nil {
		return nil, err
	}
	files := make(map[string]servedFile, len(entries))
	for _, entry := range entries {
		body, err := embedded.ReadFile(entry.Name())
		if err != nil {
			return nil, err
		}
		sum := sha256.Sum256(body)
		files[entry.Name()] = servedFile{body, `"` + hex.EncodeToString(sum[:8]) + `"`}
	}
	return files, nil
})

// SendPage sends the page itself.
func SendPage(x *exchange.Exchange, r *http.Request) error { return send(x, r, indexFile) }

// SendFile serves all files except the page itself. The page works only at /, because its links are relative to
// /.
func SendFile(x *exchange.Exchange, r *http.Request) error {
	name := chi.URLParam(r, "file")
	if name == indexFile {
		return problem.NoRoute
	}
	return send(x, r, name)
}

// send sends one file. Browsers cache it, but ask each time whether it has changed, because an upgrade of the
// gateway also changes the page.
func send(x *exchange.Exchange, r *http.Request, name string) error {
	files, err := readFiles()
	if err != nil {
		return fmt.Errorf("the dashboard's files cannot be read: %w", err)
	}
	file, ok := files[name]
	if !ok {
		return problem.NoRoute
	}
	header := x.Header()
	header["Content-Type"] = []string{contentTypes[path.Ext(name)]}
	x.NoCache()
	header["Content-Security-Policy"] = []string{contentSecurityPolicy}
	header["Referrer-Policy"] = []string{"no-referrer"}
	header["Etag"] = []string{file.etag}
	http.ServeContent(x, r, name, time.Time{}, bytes.NewReader(file.body))
	return nil
}
