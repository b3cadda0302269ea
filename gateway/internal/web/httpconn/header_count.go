//go:build go1.27

package httpconn

import "net/http"

// limitHeadersOnlyBySize lifts Go's limit of 500 header lines, because the metadata of one value can need more.
func limitHeadersOnlyBySize(s *http.Server) { s.MaxHeaderValueCount = s.MaxHeaderBytes }
