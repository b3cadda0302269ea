package command

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/tree"
)

// randomCommand returns HRANDFIELD, SRANDMEMBER or ZRANDMEMBER. With option, the answer has a second column.
func randomCommand(t Type, option string, second func(*member) resp.Value) func(*call) resp.Value {
	return func(c *call) resp.Value {
		if len(c.args) == 2 {
			if m := c.collectionOrEmpty(1, t).members; m.len() > 0 {
				return resp.Bulk(m.at(rand.IntN(m.len())).name)
			}
			return resp.Null
		}
		require(t != Set || len(c.args) == 3, errSyntax)
		count := c.intArg(2)
		require(count != math.MinInt64, "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")
		if len(c.args) == 3 {
			return membersAnswer(resp.KindArray, c.sample(c.collectionOrEmpty(1, t).members, count), nameOf)
		}
		require(len(c.args) == 4 && c.lowerArg(3) == option, errSyntax)
		require(count >= -math.MaxInt64/2 && count <= math.MaxInt64/2, "ERR value is out of range")
		return membersAnswer(resp.KindPairs, c.sample(c.collectionOrEmpty(1, t).members, count), nameOf, second)
	}
}

// sample returns up to count different members. If count is negative, it returns exactly -count, with repetitions.
func (c *call) sample(m members, count int64) []member {
	n := m.len()
	if count >= int64(n) || n == 0 {
		all := c.readMembers(m, 0, n, false)
		rand.Shuffle(n, func(i, j int) { all[i], all[j] = all[j], all[i] })
		return all
	}
	if most := int64(c.MaxAnswerBytes / (8 * resp.ItemOverheadBytes)); max(count, -count) > most {
		panic(errorReply(fmt.Sprintf("LIMIT value is out of range: ask for at most %d random members", most)))
	}
	wanted := int(max(count, -count))
	c.reserveAnswer(2*wanted, wanted*(m.estimateBytes(0, n)/n)) // counts them twice: as members, and as an answer
	positions, chosen := make([]int, wanted), map[int]bool{}
	for i := range positions {
		if count < 0 {
			positions[i] = rand.IntN(n)
			continue
		}
		last := n - len(positions) + i // Floyd's algorithm
		positions[i] = rand.IntN(last + 1)
		if chosen[positions[i]] {
			positions[i] = last
		}
		chosen[positions[i]] = true
	}
	slices.Sort(positions)
	out := make([]member, 0, len(positions))
	for batch := range slices.Chunk(positions, tree.MaxPrefetch) {
		m.prefetchAt(batch)
		for _, position := range batch {
			out = append(out, m.at(position).detachFromPage())
		}
	}
	rand.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	return out
}
