package bench

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"

	"github.com/kringdb/kring/proto/kverr"
)

const maxScanPageKeys = 10_000

// Scan implements Scanner. It requests page after page.
func (t *REST) Scan(ctx context.Context, from []byte, limit int) (keys int, err error) {
	return t.countListedKeys(ctx, url.Values{"start_base64": {base64.RawURLEncoding.EncodeToString(from)}}, limit)
}

// ListPrefix lists the keys that begin with prefix, with their values, and returns their number.
func (t *REST) ListPrefix(ctx context.Context, prefix []byte) (keys int, err error) {
	return t.countListedKeys(ctx, url.Values{"prefix_base64": {base64.RawURLEncoding.EncodeToString(prefix)}, "values": {"true"}}, 0)
}

func (t *REST) countListedKeys(ctx context.Context, query url.Values, limit int) (keys int, err error) {
	for {
		page := maxScanPageKeys
		if limit > 0 {
			page = min(page, limit-keys)
		}
		query.Set("limit", strconv.Itoa(page))
		a, err := t.Send(ctx, Request{Method: http.MethodGet, Path: "/v1/kv", Query: query.Encode()})
		if err != nil {
			return keys, err
		}
		var found struct {
			Keys []struct{} `json:"keys"`
			Next string     `json:"next"`
		}
		if err := json.Unmarshal(a.Body, &found); err != nil {
			return keys, kverr.Newf(kverr.Corrupt, "the answer is no page of keys: %v", err)
		}
		keys += len(found.Keys)
		if found.Next == "" || keys == limit {
			return keys, nil
		}
		query.Set("cursor", found.Next)
	}
}
