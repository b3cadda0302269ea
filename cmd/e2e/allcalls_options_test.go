package e2e

import (
	"fmt"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring/client"
)

// The scenes of this file return values from writes, increment in transactions, and name times of expiry.

func (r *round) restWriteOptions() {
	value, once := r.value("a"), []string{"Idempotency-Key", r.prefix}
	expires := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	r.call(201, "PUT", r.path("a")+"?expires="+expires, value)
	r.equal(value, r.call(200, "PATCH", r.path("a")+"?ttl=2h&return_value=true", "").body)
	for range 2 {
		r.equal(value, r.call(200, "DELETE", r.path("a")+"?return_value=true", "", once...).body)
	}
	r.call(422, "DELETE", r.path("a"), "", once...)
	r.call(404, "DELETE", r.path("a")+"?return_value=true", "")

	inRound := strings.NewReplacer("@", r.prefix).Replace
	for range 2 {
		body := inRound(`{"key":"@order","value":"paid"}` + "\n" + `{"op":"incr","key":"@n","by":3}`)
		var a answer
		r.until("the first transaction has released its keys", func() bool {
			a = r.send("POST", api.BatchPath+"?atomic=true", body, once...)
			return !strings.Contains(a.body, "is under way")
		})
		r.contains(a.body, `"number":3`)

		body = inRound(fmt.Sprintf(`{"op":"touch","key":"@order","expires":%q,"return_value":true}`, expires) +
			"\n" + `{"op":"delete","key":"@order","return_value":true}`)
		answers := linesOf[api.BatchAnswer](r, r.call(200, "POST", api.BatchPath, body, once...).body)
		r.equal(2, len(answers))
		for _, a := range answers {
			if a.Code != "" {
				r.end(a.Retryable, "line %d: %s", a.Line, a.Error)
			}
			r.equal([]string{"paid", expires}, []string{*a.Value, a.Expires.Format(time.RFC3339)})
		}
	}
}

func (r *round) goWriteOptions() {
	key, value := r.key("a"), []byte(r.value("a"))
	results, err := r.client.Atomic(r.ctx, []client.Op{
		{Key: key, Value: value}, {Kind: client.OpIncr, Key: r.key("n"), Delta: 2},
	})
	r.ok(err)
	r.equal(2, results[1].Number)
	got, err := r.client.GetAndTouch(r.ctx, key, 0, client.ExpiresAt(time.Now().Add(time.Hour)))
	r.ok(err)
	r.equal(value, got.Value)
	got, err = r.client.GetAndDelete(r.ctx, key)
	r.ok(err)
	r.true(string(got.Value) == string(value) && got.TTL > 0, "the deleted value: %+v", got)
}

func (r *round) cliWriteOptions() {
	key, expires := r.prefix+"a", time.Now().Add(time.Hour).Format(time.RFC3339)
	r.cli("put", key, "secret", "--expires", expires)
	r.contains(r.cli("get", key, "-o", "json"), "ttl_seconds")
	r.equal("secret", r.cli("touch", key, "--expires", expires, "--return-value"))
	r.equal("secret", r.cli("del", key, "--return-value"))
	r.execute(exit.NotFound, "", "del", r.at(key, "--return-value")...)
	r.contains(r.cli("txn", "put", key, "v", "incr", r.prefix+"n", "-3"), "line 2: -3\nchanged 2 keys")
}
