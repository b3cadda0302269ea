package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring/client"
)

// The bank has the keys that the scenes share. Each frontend moves amounts between the accounts, reads their total, and
// counts on one key.
const (
	bankPrefix = "calls/accounts/"
	accounts   = 6
	counterKey = "calls/counter"
)

type bank struct{ begun, acknowledged atomic.Int64 } // increments of counterKey

func account(i int) string { return bankPrefix + strconv.Itoa(i) }

func twoAccounts() (from, to string) {
	order := rand.Perm(accounts)
	return account(order[0]), account(order[1])
}

func (*bank) open(ctx context.Context, c *client.Client) error {
	var ops []client.Op
	for i := range accounts {
		ops = append(ops, client.Op{Key: []byte(account(i)), Value: []byte("0")})
	}
	_, err := c.Atomic(ctx, ops)
	return err
}

func (r *round) integer(text string) int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	r.true(err == nil, "%.100q is no number", text)
	return n
}

// count calls incr, which must return a sum that has every earlier increment, and none twice.
func (r *round) count(incr func() string) {
	least := r.bank.acknowledged.Load() + 1
	r.bank.begun.Add(1)
	sum := r.integer(incr())
	r.true(sum >= least && sum <= r.bank.begun.Load(), "the counter is %d, not %d to %d", sum, least, r.bank.begun.Load())
	r.bank.acknowledged.Add(1)
}

func (r *round) balanced(balances []string) {
	var total int64
	for _, b := range balances {
		total += r.integer(b)
	}
	r.true(total == 0 && len(balances) == accounts, "the accounts have %v", balances)
}

func (r *round) bankREST() {
	read := func(keys ...string) []api.BatchAnswer {
		var body strings.Builder
		for _, key := range keys {
			fmt.Fprintf(&body, `{"op":"get","key":%q}`+"\n", key)
		}
		answers := linesOf[api.BatchAnswer](r, r.call(200, "POST", api.BatchPath+"?atomic=true", body.String()).body)
		for _, a := range answers {
			r.equal("", a.Code)
		}
		return answers
	}
	for range 3 {
		from, to := twoAccounts()
		a := read(from, to)
		const line = `{"key":%q,"value":"%d","if_version":%d}` + "\n"
		got := r.send("POST", api.BatchPath+"?atomic=true",
			fmt.Sprintf(line+line, from, r.integer(*a[0].Value)-1, a[0].Version, to, r.integer(*a[1].Value)+1, a[1].Version))
		r.true(got.status == http.StatusOK || got.status == http.StatusPreconditionFailed, "a transfer: %d %s", got.status, got.body)
		r.count(func() string { return r.call(200, "POST", api.KeysPath+"/"+counterKey+"?incr=1", "").body })
	}
	var keys, balances []string
	for i := range accounts {
		keys = append(keys, account(i))
	}
	for _, a := range read(keys...) {
		balances = append(balances, *a.Value)
	}
	r.balanced(balances)
}

func (r *round) bankGo() {
	for range 3 {
		from, to := twoAccounts()
		keys := [][]byte{[]byte(from), []byte(to)}
		r.ok(r.client.Update(r.ctx, keys, func(read []client.OpResult) ([]client.Op, error) {
			return []client.Op{
				{Key: keys[0], Value: fmt.Append(nil, r.integer(string(read[0].Value.Value))-2)},
				{Key: keys[1], Value: fmt.Append(nil, r.integer(string(read[1].Value.Value))+2)},
			}, nil
		}))
		r.count(func() string {
			sum, _, err := r.client.Incr(r.ctx, []byte(counterKey), 1)
			r.ok(err)
			return fmt.Sprint(sum)
		})
	}
	var gets []client.Op
	for i := range accounts {
		gets = append(gets, client.Op{Kind: client.OpGet, Key: []byte(account(i))})
	}
	read, err := r.client.Atomic(r.ctx, gets)
	r.ok(err)
	var balances []string
	for i := range read {
		balances = append(balances, string(read[i].Value.Value))
	}
	r.balanced(balances)
}

func (r *round) bankRedis() {
	c := r.dial()
	defer c.Close()
	from, to := twoAccounts()
	c.expect("multi => OK", "decrby "+from+" 3 => QUEUED", "incrby "+to+" 3 => QUEUED", "exec => [… …]")
	from, to = twoAccounts()
	r.equal("1", c.do("eval", "redis.call('decr', KEYS[1]) redis.call('incr', KEYS[2]) return 1", "2", from, to))
	r.count(func() string { return c.do("incr", counterKey) })
	mget := []string{"mget"}
	for i := range accounts {
		mget = append(mget, account(i))
	}
	r.balanced(strings.Fields(strings.Trim(c.do(mget...), "[]")))
}
