// This program uses the client that the script check generates.
package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"strings"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func equal[T comparable](got, want T) {
	if got != want {
		panic(fmt.Sprintf("got %v, want %v", got, want))
	}
}

func main() {
	ctx := context.Background()
	c := must(NewClientWithResponses(os.Getenv("KRING_ADDR")))
	for _, text := range []string{"a/b", "a?b", "a#b", "..", "%2e"} {
		key, value := base64.URLEncoding.EncodeToString([]byte(text)), "\x00\xff"+text
		put := must(c.PutValueWithBodyWithResponse(ctx, key, nil, "application/octet-stream", strings.NewReader(value)))
		equal(put.StatusCode(), 201)
		touch := &TouchParams{Ttl: new("1h"), IfMatch: new(put.HTTPResponse.Header.Get("ETag"))}
		equal(must(c.TouchWithResponse(ctx, key, touch)).StatusCode(), 204)
		equal(must(c.TouchWithResponse(ctx, key, touch)).ApplicationproblemJSONDefault.Code, "precondition_failed")
		equal(string(must(c.GetValueWithResponse(ctx, key, nil)).Body), value)
		touch.Current = new(true)
		met := *must(c.TouchWithResponse(ctx, key, touch)).ApplicationproblemJSONDefault.Keys
		equal(*met[0].ValueBase64, base64.RawURLEncoding.EncodeToString([]byte(value)))
		level := must(c.ListKeysWithResponse(ctx, &ListKeysParams{Separator: new(text[:1])})).JSON200
		equal((*level.Prefixes)[0], text[:1])
		listed := *must(c.ListKeysWithResponse(ctx, &ListKeysParams{Prefix: &text})).JSON200.Keys
		equal(*listed[0].Key, text)
		equal(must(c.DeleteValueWithResponse(ctx, key, nil)).StatusCode(), 204)
		equal(string(must(c.IncrementWithResponse(ctx, key, &IncrementParams{Incr: -2, Ttl: new("1h")})).Body), "-2")
		equal(must(c.DeletePrefixWithResponse(ctx, &DeletePrefixParams{Prefix: &text})).JSON200.Deleted, 1)
	}
	watch := must(c.WatchKeys(ctx, &WatchKeysParams{SkipRenewals: new(true)}))
	equal(watch.StatusCode, 200)
	equal(watch.Body.Close(), nil)
	equal(len(must(c.GetMembersWithResponse(ctx, nil)).JSON200.Nodes), 3)
	equal(*must(c.SetRebalanceWithResponse(ctx, nil, Limits{Transfers: new(int64(7))})).JSON200.Transfers, 7)
	fmt.Println("Go: ok")
}
