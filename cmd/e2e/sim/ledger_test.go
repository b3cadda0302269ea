//go:build sim

package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kringdb/kring/cmd/internal/rest"
)

const ledgerPrefix = "ledger/"

// ledger has keys that are written once. They give moves and backups their data, and show what a recovery has lost.
type ledger struct {
	values     map[string]string
	valueBytes int
}

// newLedger writes about 600 KiB. Values from 2 KiB on get files of their own.
func (c *cluster) newLedger() *ledger {
	l := &ledger{values: map[string]string{}, valueBytes: pick(c.world, 500, 1500, 6000)}
	l.add(c, 600<<10/l.valueBytes)
	return l
}

type ledgerLine struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

func (l *ledger) add(c *cluster, count int) {
	var lines bytes.Buffer
	for range count {
		var value strings.Builder
		for value.Len() < l.valueBytes {
			fmt.Fprintf(&value, "%x", c.random.Uint64())
		}
		line := ledgerLine{fmt.Sprint(ledgerPrefix, len(l.values)), value.String()}
		l.values[line.Key] = line.Value
		must(json.NewEncoder(&lines).Encode(line))
	}
	c.await("the ledger is written", func() error {
		_, err := ask(c.world, func(ctx context.Context) (any, error) {
			failed, err := c.rest.SendBatch(ctx, lines.Bytes())
			if len(failed) > 0 {
				err = fmt.Errorf("%+v", failed[0])
			}
			return nil, err
		})
		return err
	})
}

// export returns the values of all keys with a prefix.
func (c *cluster) export(prefix string) (map[string]string, error) {
	values := map[string]string{}
	return ask(c.world, func(ctx context.Context) (map[string]string, error) {
		return values, c.rest.Export(ctx, []byte(prefix), func(text []byte) error {
			var line ledgerLine
			err := json.Unmarshal(text, &line)
			values[line.Key] = line.Value
			return err
		}, func() bool { return false })
	})
}

// missing returns the keys that a listing of the cluster lacks, or has with another value.
func (l *ledger) missing(c *cluster) ([]string, error) {
	left := maps.Clone(l.values)
	found, err := c.export(ledgerPrefix)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(left, func(key, value string) bool { return found[key] == value })
	return slices.Sorted(maps.Keys(left)), nil
}

func (l *ledger) audit(c *cluster) {
	var missing []string
	c.await("the ledger is read", func() (err error) {
		missing, err = l.missing(c)
		return err
	})
	c.check(safety, len(missing) == 0, "the %scluster has lost %d of %d keys: %v", c.prefix, len(missing), len(l.values), missing[:min(len(missing), 3)])
}

// longTTL outlasts a run, but not by a clock that is an hour ahead.
const longTTL = 2 * longestRun

// writeLongTTLs writes keys that must remain.
func (c *cluster) writeLongTTLs() (audit func()) {
	const keys = 24
	each := func(call func(ctx context.Context, key []byte) (rest.KeyResult, error)) {
		for i := range keys {
			key := fmt.Append(nil, "lasting/", i)
			_, err := ask(c.world, func(ctx context.Context) (rest.KeyResult, error) { return call(ctx, key) })
			c.check(safety, err == nil, "%s has a TTL of %v: %v", key, longTTL, err)
		}
	}
	each(func(ctx context.Context, key []byte) (rest.KeyResult, error) {
		return c.rest.Put(ctx, key, key, rest.PutOptions{TTL: longTTL})
	})
	return func() { each(c.rest.Get) }
}
