package backup

import (
	"context"
	"fmt"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/readback"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func liveBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// measured records the most memory that is live while a restore sends keys.
type measured struct {
	*model
	most int64
}

func (m *measured) RestoreKeys(context.Context, *kringv1.RestoreKeysRequest) (*kringv1.RestoreKeysResponse, error) {
	m.most = max(m.most, liveBytes())
	return new(kringv1.RestoreKeysResponse), nil
}

// TestSmallKeysKeepNoPages restores small keys, each of which shares its page with a large value.
func TestSmallKeysKeepNoPages(t *testing.T) {
	const pages, pageBytes = 32, 512 << 10
	large := make([]byte, pageBytes)
	for name, inLog := range map[string]bool{"scan": false, "log": true} {
		t.Run(name, func(t *testing.T) {
			c, from := newModel("source", pages, 1), newMemory()
			if inLog {
				c = newModel("source", 1, 1)
				take(t, c, from)
			}
			for i := range pages {
				l := &c.logs[i%len(c.logs)]
				for _, r := range []*record{
					{Key: fmt.Appendf(nil, "a/%d", i), Value: []byte("v"), Attributes: &kringv1.Attributes{ContentType: "a/b"}},
					{Key: []byte("b"), Value: large},
					{Key: []byte("c")},
				} {
					c.append(l, r)
				}
			}
			take(t, c, from)
			into, o := &measured{model: newModel("source", 1, 1)}, restoringAll()
			o.Prefix, o.ToPrefix, o.BatchKeys = []byte("a/"), []byte("a/"), pages/2
			before := liveBytes()
			result, err := readback.Restore(t.Context(), into, from, o)
			require.NoError(t, err)
			require.EqualValues(t, pages, result.Written)
			require.Less(t, into.most-before, int64(pages*pageBytes/4))
			runtime.KeepAlive(c)
		})
	}
}
