package view

import (
	"encoding/base64"
	"maps"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/traffic"
	"github.com/kringdb/kring/internal/tree"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// Busy adds up the rates of all nodes and gateways, and returns at most listed rows of each kind. The table must be formed.
func Busy(table *ring.Table, answers []client.NodeBusy, listed int) api.Busy {
	v := api.Busy{
		Clients: []api.BusyClient{}, Prefixes: []api.BusyPrefix{}, Partitions: []api.BusyPartition{}, Keys: []api.BusyKey{}, Silent: []api.Silent{},
	}
	var members []*kringv1.GetBusyResponse
	gateways := map[string]*kringv1.GetBusyResponse_Gateway{}
	for _, a := range answers {
		if a.Err != nil {
			v.Silent = append(v.Silent, api.Silent{Node: string(a.Node), Error: a.Err.Error()})
			continue
		}
		members = append(members, a.Busy)
		for _, g := range a.Busy.GetGateways() { // a gateway that has changed its node is known at two
			if known := gateways[g.GetId()]; known == nil || g.GetAgeMillis() < known.GetAgeMillis() {
				gateways[g.GetId()] = g
			}
		}
	}
	for _, g := range gateways {
		members = append(members, g.GetBusy())
	}
	for _, r := range sumRowsByKey(members, (*kringv1.GetBusyResponse).GetClients, listed) {
		v.Clients = append(v.Clients, api.BusyClient{Client: string(r.GetKey()), Rates: ratesOf(r)})
	}
	for _, r := range sumRowsByKey(members, (*kringv1.GetBusyResponse).GetPrefixes, listed) {
		p := api.BusyPrefix{Rates: ratesOf(r)}
		p.Prefix, p.PrefixBase64 = textOrBase64(r.GetKey())
		v.Prefixes = append(v.Prefixes, p)
	}
	partitions, nodeOf := busyCopies(table, answers)
	for _, r := range sumRowsByKey(members, (*kringv1.GetBusyResponse).GetKeys, listed) {
		r.Partition = uint32(ring.PartitionOf(r.GetKey(), uint32(len(table.Partitions))))
		node := soleServingNode(table, r)
		if at := slices.IndexFunc(partitions, func(p *traffic.Row) bool { return p.GetPartition() == r.GetPartition() }); at >= 0 && node == "" {
			node = nodeOf[partitions[at]]
		}
		k := api.BusyKey{BusyPartition: busyPartition(node, r)}
		k.Key, k.KeyBase64 = textOrBase64(r.GetKey())
		v.Keys = append(v.Keys, k)
	}
	for _, r := range partitions[:min(len(partitions), listed)] {
		v.Partitions = append(v.Partitions, busyPartition(nodeOf[r], r))
	}
	return v
}

// busyCopies returns a row for each busy copy, the busiest first, and the node of each row. The node that receives a transaction counts
// all its keys, but their primaries do the work. So a row stays with the node that has counted it only if it may be near reads.
func busyCopies(table *ring.Table, answers []client.NodeBusy) ([]*traffic.Row, map[*traffic.Row]ring.NodeID) {
	type place struct {
		partition uint32
		node      ring.NodeID
	}
	var rows []*traffic.Row
	sums, nodeOf := map[place]*traffic.Row{}, map[*traffic.Row]ring.NodeID{}
	for _, a := range answers {
		counted := func(r ring.Replica) bool { return r.Node == a.Node }
		for _, r := range a.Busy.GetPartitions() {
			at, p := place{r.GetPartition(), a.Node}, table.Partition(ring.PartitionID(r.GetPartition()))
			if p != nil && (soleServingNode(table, r) != "" || !slices.ContainsFunc(p.InSync, counted)) {
				at.node = p.Primary.Node
			}
			if sums[at] == nil {
				sums[at] = &traffic.Row{Partition: at.partition}
				rows, nodeOf[sums[at]] = append(rows, sums[at]), at.node
			}
			addRates(sums[at], r)
		}
	}
	return traffic.Busiest(rows, len(rows)), nodeOf
}

func addRates(sum, r *traffic.Row) {
	sum.ReadsPerSecond += r.GetReadsPerSecond()
	sum.WritesPerSecond += r.GetWritesPerSecond()
	sum.BytesPerSecond += r.GetBytesPerSecond()
}

// soleServingNode returns the primary of a row if near reads cannot be most of its load. Otherwise only the nodes know who answers.
func soleServingNode(table *ring.Table, r *traffic.Row) ring.NodeID {
	zoned := slices.ContainsFunc(table.Members, func(m ring.Member) bool { zone, _ := ring.SplitZone(m.Zone); return zone != "" })
	if zoned && r.GetReadsPerSecond() > r.GetWritesPerSecond() {
		return ""
	}
	return table.Partitions[r.GetPartition()].Primary.Node
}

// sumRowsByKey adds up the rows with the same name, and returns the busiest. It leaves out the pages of collections.
func sumRowsByKey(members []*kringv1.GetBusyResponse, rows func(*kringv1.GetBusyResponse) []*traffic.Row, listed int) []*traffic.Row {
	sums := map[string]*traffic.Row{}
	for _, m := range members {
		for _, r := range rows(m) {
			if tree.UserKey(r.GetKey(), nil) == nil {
				continue
			}
			name := string(r.GetKey())
			if sums[name] == nil {
				sums[name] = &traffic.Row{Key: r.GetKey()}
			}
			addRates(sums[name], r)
		}
	}
	return traffic.Busiest(slices.Collect(maps.Values(sums)), listed)
}

func textOrBase64(name []byte) (text, encoded string) {
	if utf8.Valid(name) {
		return string(name), ""
	}
	return "", base64.RawURLEncoding.EncodeToString(name)
}

func ratesOf(r *traffic.Row) api.Rates {
	return api.Rates{
		ReadsPerSecond: math.Round(r.GetReadsPerSecond()), WritesPerSecond: math.Round(r.GetWritesPerSecond()), BytesPerSecond: math.Round(r.GetBytesPerSecond()),
	}
}

func busyPartition(node ring.NodeID, r *traffic.Row) api.BusyPartition {
	rates := ratesOf(r)
	return api.BusyPartition{
		Partition: r.GetPartition(), Node: string(node),
		ReadsPerSecond: rates.ReadsPerSecond, WritesPerSecond: rates.WritesPerSecond, BytesPerSecond: rates.BytesPerSecond,
	}
}
