//go:build !go1.27

package httpconn

import "net/http"

// limitHeadersOnlyBySize has nothing to do, because Go counts header lines only from 1.27.
func limitHeadersOnlyBySize(*http.Server) {}
