package web

import (
	"cmp"
	"context"

	"github.com/kringdb/kring/ring/client"
)

const (
	streamHolds = 1 << 20 // bytes that a long listing counts for in Config.MaxAnswerBytes
	shortKeys   = 128     // a listing of so many keys is short, if they fit into one write
)

// memoryOfStream returns the bytes that a stream of these keys, or their deletion, must wait for. While memory is
// plentiful, it does not spend a listing to find out that a short one needs none.
func (srv *Server) memoryOfStream(ctx context.Context, keys client.Range) int {
	if answers := srv.core.Answers; answers.Used()+streamHolds <= answers.Limit()/2 {
		return streamHolds
	}
	values, count, size := keys.Values, 0, 0
	keys.Values, keys.Limit = false, min(cmp.Or(keys.Limit, shortKeys+1), shortKeys+1)
	for item, err := range srv.keys.Scan(ctx, keys) {
		count, size = count+1, size+len(item.Key)
		if values {
			size += int(item.Size)
		}
		if err != nil || count > shortKeys || size > streamWrites { // the stream itself reports an error
			return streamHolds
		}
	}
	return 0
}
