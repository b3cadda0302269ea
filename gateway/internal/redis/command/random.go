package command

import (
	"fmt"
	"math"
	"math/rand/v2"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// randomOf returns HRANDFIELD, SRANDMEMBER or ZRANDMEMBER. With option, the answer has a second column.
func randomOf(t Type, option string, second func(*member) resp.Value) func(*call) resp.Value {
	return func(c *call) resp.Value {
		if len(c.args) == 2 {
			if items := c.collection(1, t).members.all(); len(items) > 0 {
				return resp.Bulk(items[rand.IntN(len(items))].name)
			}
			return resp.Null
		}
		require(t != Set || len(c.args) == 3, errSyntax)
		count := c.integer(2)
		require(count != math.MinInt64, "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")
		if len(c.args) == 3 {
			return listing(resp.KindArray, c.sample(c.collection(1, t).members.all(), count), nameOf)
		}
		require(len(c.args) == 4 && c.word(3) == option, errSyntax)
		require(count >= -math.MaxInt64/2 && count <= math.MaxInt64/2, "ERR value is out of range")
		return listing(resp.KindPairs, c.sample(c.collection(1, t).members.all(), count), nameOf, second)
	}
}

// sample returns up to count different members. If count is negative, it returns exactly -count, with repetitions.
func (c *call) sample(items []member, count int64) (out []member) {
	if count >= 0 || len(items) == 0 {
		for _, i := range rand.Perm(len(items))[:min(max(count, 0), int64(len(items)))] {
			out = append(out, items[i])
		}
		return out
	}
	if most := int64(c.MaxAnswer / (8 * resp.ItemBytes)); -count > most {
		panic(refusal(fmt.Sprintf("LIMIT value is out of range: ask for at most %d random members", most)))
	}
	out = make([]member, -count)
	for i := range out {
		out[i] = items[rand.IntN(len(items))]
	}
	return out
}
