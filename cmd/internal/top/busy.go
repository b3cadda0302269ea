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
	busyPause = 5 * time.Second // at least, between two requests: for each, the gateway asks all nodes
	busyShown = 5               // keys, and partitions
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

// busiest returns the busiest keys, then the busiest partitions that have none of these keys. A partition has no Key.
// After a failed request it returns nothing, because old rates would mislead.
func busiest(s *Snapshot) []api.BusyKey {
	v := s.Busy.Value
	if v == nil || s.Busy.Error != "" {
		return nil
	}
	var all []api.BusyKey
	listed := map[uint32]bool{}
	for _, k := range v.Keys[:min(len(v.Keys), busyShown)] {
		all, listed[k.Partition] = append(all, k), true
	}
	for _, p := range v.Partitions[:min(len(v.Partitions), busyShown)] {
		if !listed[p.Partition] {
			all = append(all, api.BusyKey{BusyPartition: p})
		}
	}
	return all
}

func busyName(b *api.BusyKey) string {
	switch {
	case b.KeyBase64 != "":
		return "base64 " + clean(b.KeyBase64)
	case b.Key == "":
		return "(all keys)"
	}
	return clean(b.Key)
}

// busySection is shown only while a key or a partition stands out.
func busySection(s *Snapshot, o *Options) (section, bool) {
	key, partition := &column{title: "BUSY", most: o.Width / 2}, &column{title: "PARTITION", right: true}
	node := &column{title: "NODE", most: o.Width / 5}
	reads, writes := &column{title: "READS/S", right: true}, &column{title: "WRITES/S", right: true}
	add := func(c *column, look style, text string) { c.cells = append(c.cells, span{text, look}) }
	for _, b := range busiest(s) {
		add(key, strong, busyName(&b))
		add(partition, normal, strconv.FormatUint(uint64(b.Partition), 10))
		add(node, normal, clean(b.Node))
		add(reads, normal, output.Rate(b.ReadsPerSecond))
		add(writes, normal, output.Rate(b.WritesPerSecond))
	}
	head, rows := table(o.Width, []*column{key, partition, node, reads, writes}, []*column{key, node, reads, writes}, []*column{key, reads, writes})
	return section{head: head, rows: rows, least: 1, turns: 1}, len(rows) > 0
}
