package view

import (
	"slices"

	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

func Copies(table *ring.Table, answers []client.NodeCopies, page ...ring.PartitionID) api.Copies {
	v := api.Copies{
		TableVersion: table.Version, Replicas: table.Settings.Replicas,
		Silent: []api.Silent{}, Nodes: []api.NodeCopies{}, Partitions: make([]api.PartitionCopies, len(table.Partitions)),
	}
	for i := range v.Partitions {
		v.Partitions[i] = api.PartitionCopies{Partition: uint32(i), Copies: []api.Copy{}}
	}
	missed := 0
	for _, answer := range answers {
		if answer.Err != nil {
			v.Silent = append(v.Silent, api.Silent{Node: string(answer.Node), Error: answer.Err.Error()})
			if !isInactiveAndEmpty(table, answer.Node) {
				missed++
			}
			continue
		}
		if page != nil { // a node answers for every named partition, even without a copy of it
			answer.Copies = slices.DeleteFunc(slices.Clone(answer.Copies), func(c *kringv1.CountCopiesResponse_Copy) bool {
				p := table.Partition(ring.PartitionID(c.GetPartition()))
				return p == nil || roleOf(table, p, answer.Node) == "stray"
			})
		}
		addNode(&v, table, answer)
	}
	if page != nil {
		end := int(page[0]) + len(page)
		v.Partitions = v.Partitions[page[0]:end]
		if end < len(table.Partitions) {
			v.Next = uint32(end)
		}
	}
	for i := range v.Partitions {
		p := &v.Partitions[i]
		p.Complete = equalCopies(p.Copies, int(v.Replicas))
		if !p.Complete {
			v.Incomplete++
		}
	}
	v.Complete = v.Incomplete == 0 && missed == 0
	return v
}

func addNode(v *api.Copies, table *ring.Table, answer client.NodeCopies) {
	node := api.NodeCopies{Node: string(answer.Node)}
	for _, c := range answer.Copies {
		if int(c.GetPartition()) >= len(v.Partitions) {
			continue // not in the partition map, so it has no role
		}
		role := roleOf(table, &table.Partitions[c.GetPartition()], answer.Node)
		p := &v.Partitions[c.GetPartition()]
		p.Copies = append(p.Copies, api.Copy{Node: node.Node, Role: role, Keys: c.GetKeys(), Applied: c.GetApplied(), Digest: Hex64(c.GetDigest())})
		node.Copies++
		node.Keys += c.GetKeys()
		v.KeyCopies += c.GetKeys()
		if role == "primary" {
			v.Keys += c.GetKeys()
		}
	}
	v.Nodes = append(v.Nodes, node)
}

// isInactiveAndEmpty reports whether node is down or draining, and holds no copy by the partition map. An audit is complete without such a node,
// because data that is left on its disk no longer counts. The map does not say whether a draining node still runs.
func isInactiveAndEmpty(table *ring.Table, node ring.NodeID) bool {
	if m := table.Member(node); m == nil || m.State == ring.MemberUp {
		return false
	}
	for i := range table.Partitions {
		if roleOf(table, &table.Partitions[i], node) != "stray" {
			return false
		}
	}
	return true
}

func roleOf(t *ring.Table, p *ring.Partition, node ring.NodeID) string {
	if p.Primary.Node == node {
		return "primary"
	}
	for _, r := range p.InSync {
		if r.Node == node {
			return "in_sync"
		}
	}
	for _, r := range p.Joining {
		if r.Node == node && t.StandsBy(r) {
			return "standby" // the released name of a sidelined copy
		}
		if r.Node == node {
			return "joining"
		}
	}
	return "stray"
}

// equalCopies reports whether there are exactly replicas copies, all of them primary, in sync or sidelined, and all equal.
func equalCopies(copies []api.Copy, replicas int) bool {
	if len(copies) != replicas {
		return false
	}
	for i := range copies {
		c := &copies[i]
		if c.Role == "joining" || c.Role == "stray" || c.Applied != copies[0].Applied || c.Digest != copies[0].Digest ||
			c.Keys != copies[0].Keys {
			return false
		}
	}
	return true
}
