package top

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

const (
	minBusyPollInterval = 5 * time.Second // each request makes the gateway ask all nodes
	maxBusyKeyRows      = 5               // keys, and partitions
	maxBusyClientRows   = 3               // clients, and prefixes
)

// pollBusy repeats the request for busy keys. If the token may not see them, it stops, because gateways log refusals.
func (w *Watcher) pollBusy(ctx context.Context, first *sync.WaitGroup) {
	once := sync.OnceFunc(first.Done)
	defer once()
	for {
		_, client, switched := w.gateways.current()
		err := fetchPart(ctx, w, &w.latest.Busy, client, (*rest.Client).Busy)
		once()
		if p, ok := errors.AsType[*rest.Problem](err); ok && (p.Status == http.StatusForbidden || p.Status == http.StatusUnauthorized) {
			return
		}
		if !sleep(ctx, max(w.config.Interval, minBusyPollInterval), switched) {
			return
		}
	}
}

// busyRow is a client, a prefix, a key or a partition.
type busyRow struct {
	kind, name string
	partition  *api.BusyPartition // nil for a client or a prefix
	api.Rates
}

// busiestRows returns the busiest clients, prefixes and keys, and then the busiest partitions that have none of these keys.
// After a failed request it returns nothing, because old rates would mislead.
func busiestRows(s *Snapshot) (all []busyRow) {
	v := s.Busy.Value
	if v == nil || s.Busy.Error != "" {
		return nil
	}
	for _, c := range v.Clients[:min(len(v.Clients), maxBusyClientRows)] {
		all = append(all, busyRow{"client", sanitize(c.Client), nil, c.Rates})
	}
	for _, p := range v.Prefixes[:min(len(v.Prefixes), maxBusyClientRows)] {
		all = append(all, busyRow{"prefix", busyName(p.Prefix, p.PrefixBase64), nil, p.Rates})
	}
	listed := map[uint32]bool{}
	for _, k := range v.Keys[:min(len(v.Keys), maxBusyKeyRows)] {
		all, listed[k.Partition] = append(all, busyRow{"key", busyName(k.Key, k.KeyBase64), &k.BusyPartition, k.Rates()}), true
	}
	for _, p := range v.Partitions[:min(len(v.Partitions), maxBusyKeyRows)] {
		if !listed[p.Partition] {
			all = append(all, busyRow{"key", "(all keys)", &p, p.Rates()})
		}
	}
	return all
}

func busyName(text, encoded string) string {
	if encoded != "" {
		return "base64 " + sanitize(encoded)
	}
	return sanitize(text)
}

// busySection is shown only while there are requests.
func busySection(s *Snapshot, o *Options) (section, bool) {
	kind, name, partition := &column{title: "BUSY"}, &column{title: "NAME", maxWidth: o.Width / 3}, &column{title: "PARTITION", alignRight: true}
	node, bytes := &column{title: "NODE"}, &column{title: "BYTES/S", alignRight: true}
	reads, writes := &column{title: "READS/S", alignRight: true}, &column{title: "WRITES/S", alignRight: true}
	names := shortNodeNames(s, o)
	for _, b := range busiestRows(s) {
		number, at := "", ""
		if b.partition != nil {
			number, at = strconv.FormatUint(uint64(b.partition.Partition), 10), b.partition.Node
		}
		kind.add(normal, b.kind)
		name.add(strong, b.name)
		partition.add(normal, number)
		node.addNames(normal, names, "", at)
		reads.add(normal, output.Rate(b.ReadsPerSecond))
		writes.add(normal, output.Rate(b.WritesPerSecond))
		bytes.add(normal, output.Size(uint64(b.BytesPerSecond)))
	}
	head, rows := layoutTable(o.Width, []*column{kind, name, partition, node, reads, writes, bytes}, []*column{kind, name, reads, writes, bytes},
		[]*column{kind, name, reads, writes})
	return section{head: head, rows: rows, minRows: 1, rowsPerRound: 1}, len(rows) > 0
}
