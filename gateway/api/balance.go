package api

import (
	"fmt"
	"slices"
)

// Spread says how evenly load and bytes are spread over the nodes. The leader measures them every 7 s.
//
// Load is in requests a second, and each 16 KiB of a request counts as one more. Bytes are those of keys and values, before
// compression.
type Spread struct {
	Load  float64 `json:"load"`  // sum over all partitions
	Bytes uint64  `json:"bytes"` // size of one copy of all partitions

	Busiest *Peak `json:"busiest,omitempty"` // nil: the cluster is nearly idle
	Fullest *Peak `json:"fullest,omitempty"` // nil: the cluster is nearly empty

	HotPartitions   int              `json:"hot_partitions"`
	LargePartitions int              `json:"large_partitions"`
	Heavy           []HeavyPartition `json:"heavy"` // the 16 hottest, the 16 largest, and up to 16 hot ones that the counts lack yet
}

// HeavyText counts the heavy partitions, such as "6 hot partitions". It is empty if there are none.
func (s *Spread) HeavyText() string {
	hot := fmt.Sprintf("%d %s", s.HotPartitions, hotLabel(s.Heavy))
	text, last := fmt.Sprintf("%s and %d large", hot, s.LargePartitions), s.LargePartitions
	switch {
	case s.HotPartitions+s.LargePartitions == 0:
		return ""
	case s.LargePartitions == 0:
		text, last = hot, s.HotPartitions
	case s.HotPartitions == 0:
		text = fmt.Sprintf("%d large", s.LargePartitions)
	}
	if last == 1 {
		return text + " partition"
	}
	return text + " partitions"
}

// hotLabel returns the word for counts of hot partitions. It is "cooled" once all of them are.
func hotLabel(heavy []HeavyPartition) string {
	anyCooled := slices.ContainsFunc(heavy, func(h HeavyPartition) bool { return h.Cooled })
	if anyCooled && !slices.ContainsFunc(heavy, func(h HeavyPartition) bool { return h.Hot && !h.Cooled }) {
		return "cooled"
	}
	return "hot"
}

// Peak is the node that has the most load or bytes against its share.
type Peak struct {
	Node  string  `json:"node"`
	Ratio float64 `json:"ratio"` // 1: it has exactly its share
}

// HeavyPartition is a partition that the planner places by its load (it is hot), or by its bytes (it is large). A partition
// that overloads its primary is hot before the planner acts.
type HeavyPartition struct {
	Partition uint32   `json:"partition"`
	Hot       bool     `json:"hot"`
	Cooled    bool     `json:"cooled,omitempty"` // it is still placed as a hot one, but its load is low now
	Large     bool     `json:"large"`
	Load      float64  `json:"load"`
	Bytes     uint64   `json:"bytes"`
	Primary   string   `json:"primary"`
	Nodes     []string `json:"nodes,omitempty"` // the nodes that have a copy
}

// Amounts are the load and the bytes of one node, beside its shares. The units are those of Spread.
type Amounts struct {
	Load       float64 `json:"load"` // sum over the partitions of which it is the primary
	LoadShare  float64 `json:"load_share"`
	Bytes      uint64  `json:"bytes"` // size of its in-sync and sidelined copies
	BytesShare uint64  `json:"bytes_share"`
}

// SidelinedCopies returns how many copies of the node are out of sync only because it is sidelined. They still receive every write.
func (n *Node) SidelinedCopies() int {
	if n.Report == nil || !n.Sidelined || n.Standing != "aside" && n.Standing != "draining" {
		return 0
	}
	return n.Report.JoiningCopies
}
