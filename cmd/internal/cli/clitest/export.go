package clitest

import (
	"net/http"

	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// WithIdleLogs returns h with the positions of a cluster whose keys never change, which an export requests.
func WithIdleLogs(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != api.BackupPositionsPath {
			h(w, r)
			return
		}
		body, err := (&kringv1.BackupPositions{Partitions: []*kringv1.BackupPosition{{Seq: 1}}}).MarshalVT()
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", api.ProtobufType)
		_, _ = w.Write(body) // the command sees it
	}
}
