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
	busyPause   = 5 * time.Second // at least, between two requests: for each, the gateway asks all nodes
	busyShown   = 5               // keys, and partitions
	busySenders = 3               // clients, and prefixes
)

// askBusy repeats the request for busy keys. If the token may not see them, it stops, because gateways log refusals.
func (w *Watcher) askBusy(ctx context.Context, first *sync.WaitGroup) {
	once := sync.OnceFunc(first.Done)
	defer once()
	for {
		_, client, switched := w.gateways.current()
		err := keep(ctx, w, &w.parts.Busy, client, (*rest.Client).Busy)
		once()
		if p, ok := errors.AsType[*rest.Problem](err); ok && (p.Status == http.StatusForbidden || p.Status == http.StatusUnauthorized) {
			return
		}
		if !pause(ctx, max(w.config.Interval, busyPause), switched) {
			return
		}
	}
}

// busyRow is a client, a prefix, a key or a partition.
type busyRow struct {
	kind, name string
	place      *api.BusyPartition // nil for a client or a prefix
	api.Rates
}

// busiest returns the busiest clients, prefixes and keys, and then the busiest partitions that have none of these keys.
// After a failed request it returns nothing, because old rates would mislead.
func busiest(s *Snapshot) (all []busyRow) {
	v := s.Busy.Value
	if v == nil || s.Busy.Error != "" {
		return nil
	}
	for _, c := range v.Clients[:min(len(v.Clients), busySenders)] {
		all = append(all, busyRow{"client", clean(c.Client), nil, c.Rates})
	}
	for _, p := range v.Prefixes[:min(len(v.Prefixes), busySenders)] {
		all = append(all, busyRow{"prefix", busyName(p.Prefix, p.PrefixBase64), nil, p.Rates})
	}
	listed := map[uint32]bool{}
	for _, k := range v.Keys[:min(len(v.Keys), busyShown)] {
		all, listed[k.Partition] = append(all, busyRow{"key", busyName(k.Key, k.KeyBase64), &k.BusyPartition, k.Rates()}), true
	}
	for _, p := range v.Partitions[:min(len(v.Partitions), busyShown)] {
		if !listed[p.Partition] {
			all = append(all, busyRow{"key", "(all keys)", &p, p.Rates()})
		}
	}
	return all
}

func busyName(text, encoded string) string {
	if encoded != "" {
		return "base64 " + clean(encoded)
	}
	return clean(text)
}

// busySection is shown only while there are requests.
func busySection(s *Snapshot, o *Options) (section, bool) {
	kind, name, partition := &column{title: "BUSY"}, &column{title: "NAME", most: o.Width / 3}, &column{title: "PARTITION", right: true}
	node, bytes := &column{title: "NODE"}, &column{title: "BYTES/S", right: true}
	reads, writes := &column{title: "READS/S", right: true}, &column{title: "WRITES/S", right: true}
	names := nodeNames(s, o)
	for _, b := range busiest(s) {
		number, at := "", ""
		if b.place != nil {
			number, at = strconv.FormatUint(uint64(b.place.Partition), 10), b.place.Node
		}
		kind.add(normal, b.kind)
		name.add(strong, b.name)
		partition.add(normal, number)
		node.addNames(normal, names, "", at)
		reads.add(normal, output.Rate(b.ReadsPerSecond))
		writes.add(normal, output.Rate(b.WritesPerSecond))
		bytes.add(normal, output.Size(uint64(b.BytesPerSecond)))
	}
	head, rows := table(o.Width, []*column{kind, name, partition, node, reads, writes, bytes}, []*column{kind, name, reads, writes, bytes},
		[]*column{kind, name, reads, writes})
	return section{head: head, rows: rows, least: 1, turns: 1}, len(rows) > 0
}
