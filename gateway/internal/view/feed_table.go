package view

import (
	"encoding/json"
	"slices"
	"strconv"

	"github.com/kringdb/kring/ring"
)

// tableEvent is the event that takes a client from one partition map to another.
type tableEvent struct {
	from, to *ring.Table
	name     string
	data     []byte
}

// TableEvent returns the event that takes a client from one partition map to another. from is nil if the client has
// none.
func (f *ClusterFeed) TableEvent(from, to *ring.Table) (name string, data []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.lastTableEvent.from != from || f.lastTableEvent.to != to || f.lastTableEvent.data == nil {
		f.lastTableEvent = newTableEvent(from, to)
	}
	return f.lastTableEvent.name, f.lastTableEvent.data
}

// newTableEvent builds the event. If the list of nodes has changed, the event contains the whole map, because partitions
// refer to nodes by their position in that list.
func newTableEvent(from, to *ring.Table) tableEvent {
	nodes := make(map[ring.NodeID]int, len(to.Members))
	for i := range to.Members {
		nodes[to.Members[i].Node] = i
	}
	whole := from == nil || from.Settings != to.Settings || len(from.Partitions) != len(to.Partitions) ||
		!slices.EqualFunc(from.Members, to.Members, func(a, b ring.Member) bool { return a.Node == b.Node })
	text := append(make([]byte, 0, 64), `{"version":`...)
	text = strconv.AppendUint(text, to.Version, 10)
	if whole {
		text = append(text, `,"replicas":`...)
		text = strconv.AppendUint(text, uint64(to.Settings.Replicas), 10)
		text = append(text, `,"nodes":`...)
		text = appendNames(text, to.Members)
		text = append(text, `,"partitions":[`...)
	} else {
		text = append(text, `,"partitions":{`...)
	}
	some := false
	for i := range to.Partitions {
		p := &to.Partitions[i]
		if !whole && p.Epoch == from.Partitions[i].Epoch {
			continue
		}
		if some {
			text = append(text, ',')
		}
		some = true
		if !whole {
			text = append(text, '"')
			text = strconv.AppendInt(text, int64(i), 10)
			text = append(text, `":`...)
		}
		text = appendPartition(text, p, nodes)
	}
	if whole {
		return tableEvent{from, to, "table", append(text, "]}"...)}
	}
	return tableEvent{from, to, "moved", append(text, "}}"...)}
}

func appendNames(text []byte, members []ring.Member) []byte {
	names := make([]ring.NodeID, len(members))
	for i := range members {
		names[i] = members[i].Node
	}
	data, err := json.Marshal(names)
	if err != nil { // strings always encode
		panic(err)
	}
	return append(text, data...)
}

// appendPartition appends [primary, [in sync], [joining]]. The last list is left out if it is empty. A primary that is
// no longer a member is -1.
func appendPartition(text []byte, p *ring.Partition, nodes map[ring.NodeID]int) []byte {
	text = append(text, '[')
	primary, ok := nodes[p.Primary.Node]
	if !ok {
		primary = -1
	}
	text = strconv.AppendInt(text, int64(primary), 10)
	for i, set := range [][]ring.Replica{p.InSync, p.Joining} {
		if i > 0 && len(set) == 0 {
			continue
		}
		text = append(text, ',', '[')
		some := false
		for _, r := range set {
			node, ok := nodes[r.Node]
			if !ok {
				continue
			}
			if some {
				text = append(text, ',')
			}
			some = true
			text = strconv.AppendInt(text, int64(node), 10)
		}
		text = append(text, ']')
	}
	return append(text, ']')
}
