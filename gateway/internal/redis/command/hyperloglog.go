package command

import (
	"errors"

	"github.com/kringdb/kring/gateway/internal/redis/hll"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

func init() {
	define("pfadd", -2, updateAccess, pfAdd)
	define("pfcount", -2, readAccess, pfCount).withLastKey(-1)
	define("pfmerge", -2, updateAccess, pfMerge).withLastKey(-1).accessOf = func(_ []string, i int) Access {
		if i == 1 {
			return updateAccess
		}
		return readAccess
	}
}

// requireValidHLL ends the command after an error of package hll.
func requireValidHLL(err error) {
	require(!errors.Is(err, hll.ErrDamaged), "INVALIDOBJ Corrupted HLL object detected")
	require(err == nil, "WRONGTYPE Key is not a valid HyperLogLog string value.")
}

// mergeHLLs returns the counter that has the elements of the first n keys. An absent key is an empty counter.
func (c *call) mergeHLLs(n int) *hll.Counter {
	counter, merged := new(hll.Counter), map[*Entry]bool{}
	for i := 1; i <= n; i++ {
		// A command can name one key a million times, and each merge takes about 20 µs.
		if e := c.findEntry(i, String); e != nil && !merged[e] {
			merged[e] = true
			requireValidHLL(counter.Merge(e.text))
		}
	}
	return counter
}

func (c *call) storeHLL(counter *hll.Counter) {
	e := c.stringOrEmpty()
	c.storeText(e, resp.Text(counter.Encode(e.text)))
}

func pfAdd(c *call) resp.Value {
	counter, changed := c.mergeHLLs(1), c.findEntry(1, String) == nil
	for _, element := range c.args[2:] {
		changed = counter.Add(element) || changed
	}
	if changed {
		c.storeHLL(counter)
	}
	return resp.BoolInt(changed)
}

func pfMerge(c *call) resp.Value {
	c.storeHLL(c.mergeHLLs(len(c.args) - 1))
	return resp.OK
}

func pfCount(c *call) resp.Value {
	e := c.findEntry(1, String)
	if e == nil || len(c.args) > 2 {
		return resp.Int(c.mergeHLLs(len(c.args) - 1).Count())
	}
	count, current, err := hll.CachedCount(e.text)
	requireValidHLL(err)
	if !current {
		count = c.mergeHLLs(1).Count()
		cached := *e
		cached.text = hll.WithCount(e.text, count)
		c.result.Cached = &cached
	}
	return resp.Int(count)
}
