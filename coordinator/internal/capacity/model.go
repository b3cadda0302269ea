package capacity

import (
	"math"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	// maxWriteCores is about how many cores the writes of one node can use, because replication runs under one lock.
	maxWriteCores = 4
	// minCoreSetShare is the part of its cores that the nodes get of a machine, however busy other programs are.
	minCoreSetShare = 1.0 / 3
)

// Input is what the leader knows at one moment.
type Input struct {
	Table          *ring.Table            // of a formed cluster
	Reports        map[ring.NodeID]Report // of the nodes that run
	PartitionLoads []float64              // requests a second, by partition; nil: not measured
	MinFreeBytes   uint64                 // a disk with less is low
}

// Report is what a node has reported.
type Report struct {
	Meter *Meter
	Load  *kringv1.Load // nil: none yet
}

// Model relates the load of the nodes to the partitions that they hold. It is immutable.
type Model struct {
	table        *ring.Table
	reports      map[ring.NodeID]Report
	minFreeBytes uint64
	loads        []float64 // each partition's part of the load
	present      placement

	nodes    map[ring.NodeID]*node // those whose load is known
	newNode  node                  // stands for a node that does not exist yet
	coreSets map[uint64]float64    // the cores that other programs leave to the nodes

	// What the whole load would take: at the primaries, and at one copy of each partition.
	primaryCores, copyCores, primaryDiskTime, copyDiskTime float64
}

// node is the present load of one node.
type node struct {
	sample
	cores            float64 // that it would need for its load if it batched as a saturated node does
	quotaCores       float64
	process, coreSet uint64 // 0: it shares none
}

// New returns the model of a cluster.
func New(in *Input) *Model {
	m := &Model{
		table: in.Table, reports: in.Reports, minFreeBytes: in.MinFreeBytes,
		nodes: make(map[ring.NodeID]*node, len(in.Reports)), coreSets: map[uint64]float64{},
	}
	requests := 0.0
	for i := range in.Table.Members {
		id := in.Table.Members[i].Node
		meter := in.Reports[id].Meter
		if s, known := meter.mean(); known {
			m.nodes[id] = &node{
				sample: s, quotaCores: meter.quotaCores, process: meter.process, coreSet: meter.coreSet.GetId(),
			}
			requests += s.requests
		}
	}
	m.loads = partitionLoads(len(in.Table.Partitions), in.PartitionLoads, requests)
	m.present = m.placementOf(in.Table)
	m.measureCoreSets()
	m.divideCPUTime()
	m.measureCosts()
	m.describeNewNode()
	return m
}

// known yields the nodes whose load is known. It keeps the order of the members, so that sums are reproducible.
func (m *Model) known(yield func(ring.NodeID, *node) bool) {
	for i := range m.table.Members {
		id := m.table.Members[i].Node
		if n := m.nodes[id]; n != nil && !yield(id, n) {
			return
		}
	}
}

// measureCoreSets finds the cores that the nodes of each machine have together: those that they use, and the idle ones.
func (m *Model) measureCoreSets() {
	used, counted := map[uint64]float64{}, map[uint64]bool{}
	for id, n := range m.known {
		if n.coreSet == 0 || counted[n.process] {
			continue
		}
		counted[n.process] = true
		used[n.coreSet] += n.processCores
		cores := float64(max(m.reports[id].Meter.coreSet.GetCores(), 1))
		m.coreSets[n.coreSet] = min(max(used[n.coreSet]+n.idleCores, minCoreSetShare*cores), cores)
	}
}

// divideCPUTime finds the cores that each node needs. That is never more than its part of what the process uses.
func (m *Model) divideCPUTime() {
	processCosts := map[uint64]float64{}
	for _, n := range m.known {
		processCosts[n.process] += n.totalCost()
	}
	for _, n := range m.known {
		needed := saturationFactor * (n.requestCost + m.present.writeFactor*n.recordCost)
		n.cores = n.usedCores * min(needed, n.totalCost()) / processCosts[n.process]
	}
}

// measureCosts divides the load of all nodes between their primaries and their copies.
func (m *Model) measureCosts() {
	var held share
	for id, n := range m.known {
		s := m.present.shares[id]
		if s.copy == 0 {
			continue
		}
		held.primary += s.primary
		held.copy += s.copy
		if n.workCost() == 0 {
			continue
		}
		ofRequests := n.requestCost / (n.requestCost + m.present.writeFactor*n.recordCost)
		m.primaryCores += n.cores * ofRequests
		m.copyCores += n.cores * (1 - ofRequests) / m.present.writeFactor
		m.primaryDiskTime += n.diskTime * ofRequests
		m.copyDiskTime += n.diskTime * (1 - ofRequests)
	}
	if held.primary > 0 {
		m.primaryCores /= held.primary
		m.primaryDiskTime /= held.primary
	}
	if held.copy > 0 {
		m.copyCores /= held.copy
		m.copyDiskTime /= held.copy
	}
}

// describeNewNode assumes that a new node has the mean quota. It shares what all present nodes share, as in kring dev.
func (m *Model) describeNewNode() {
	seen := 0
	for _, n := range m.known {
		if seen == 0 && len(m.nodes) > 1 {
			m.newNode.process, m.newNode.coreSet = n.process, n.coreSet
		}
		if n.process != m.newNode.process {
			m.newNode.process = 0
		}
		if n.coreSet != m.newNode.coreSet {
			m.newNode.coreSet = 0
		}
		m.newNode.quotaCores += n.quotaCores / float64(len(m.nodes))
		seen++
	}
}

// load is the load of a node, as a part of what it could serve.
type load struct {
	cpu, disk float64
	// Many devices serve several operations at once, and have room even if they are never idle. Only a queue proves
	// that the time is scarce.
	diskHasQueue bool
}

// Forecast has the loads of the nodes for one placement.
type Forecast struct {
	ids   []ring.NodeID // those whose load is known
	loads map[ring.NodeID]load
}

// forecast returns the loads of members. Each node keeps its present load, plus the cost of the shares that it gains.
func (m *Model) forecast(members []ring.Member, p placement) *Forecast {
	f := &Forecast{loads: make(map[ring.NodeID]load, len(members))}
	nodes := make([]node, 0, len(members))
	processes, coreSets := map[uint64]float64{}, map[uint64]float64{}
	for i := range members {
		id := members[i].Node
		n, known := m.nodeAfter(id, p)
		if !known {
			continue
		}
		f.ids, nodes = append(f.ids, id), append(nodes, n)
		processes[n.process] += n.cores
		coreSets[n.coreSet] += n.cores
	}
	for i, id := range f.ids {
		n, s := &nodes[i], p.shares[id]
		l := load{cpu: n.cores / n.quotaCores, disk: n.diskTime, diskHasQueue: n.queuedTime >= minQueuedTime}
		l.cpu = max(l.cpu, min(m.copyCores*s.copy*p.writeFactor, n.cores)/maxWriteCores)
		if n.process != 0 && s.copy > 0 {
			l.cpu = max(l.cpu, processes[n.process]/n.quotaCores)
		}
		if n.coreSet != 0 && s.copy > 0 {
			l.cpu = max(l.cpu, coreSets[n.coreSet]/m.coreSets[n.coreSet])
		}
		f.loads[id] = l
	}
	return f
}

// nodeAfter returns a node with the shares that it has in p, and whether its load is known.
func (m *Model) nodeAfter(id ring.NodeID, p placement) (node, bool) {
	var n node
	switch {
	case m.nodes[id] != nil:
		n = *m.nodes[id]
	case m.table.Member(id) == nil && len(m.nodes) > 0:
		n = m.newNode
	default:
		return n, false
	}
	before, after := m.present.shares[id], p.shares[id]
	if before.copy > 0 && after.copy == 0 {
		n.cores, n.diskTime = 0, 0
		return n, true
	}
	primaries := after.primary - before.primary
	writes := after.copy*p.writeFactor - before.copy*m.present.writeFactor
	n.cores = max(n.cores+m.primaryCores*primaries+m.copyCores*writes, 0)
	n.diskTime = max(n.diskTime+m.primaryDiskTime*primaries+m.copyDiskTime*(after.copy-before.copy), 0)
	return n, true
}

// Now returns the present loads.
func (m *Model) Now() *Forecast { return m.forecast(m.table.Members, m.present) }

// After returns the loads with another partition map. Its members that the model lacks are like the present nodes.
func (m *Model) After(t *ring.Table) *Forecast { return m.forecast(t.Members, m.placementOf(t)) }

// Balanced returns the loads once the members of t have even shares. It needs no plan.
func (m *Model) Balanced(t *ring.Table) *Forecast {
	members := m.Staying(t)
	return m.forecast(members, m.balanced(members))
}

// Utilization returns the figures of a node whose data has grown by addedBytes, or nil if none is known.
func (m *Model) Utilization(f *Forecast, id ring.NodeID, addedBytes int64) *kringv1.Utilization {
	u := &kringv1.Utilization{SpacePercent: m.spacePercent(m.reports[id].Load, addedBytes)}
	if l, known := f.loads[id]; known {
		u.CpuPercent, u.DiskPercent = new(percent(l.cpu)), new(percent(l.disk))
	} else if u.SpacePercent == nil {
		return nil
	}
	return u
}

// spacePercent compares a node's data with what it could store until its disk is low. nil: not known.
func (m *Model) spacePercent(report *kringv1.Load, addedBytes int64) *uint32 {
	if report.GetDiskFreeBytes() == 0 && !report.GetDiskFull() {
		return nil
	}
	used, room := float64(report.GetBytesOnDisk()), 0.0
	if !report.GetDiskFull() {
		room = max(float64(report.GetDiskFreeBytes())-float64(m.minFreeBytes), 0)
	}
	if used+room == 0 {
		return new(uint32(100))
	}
	return new(percent(max(used+float64(addedBytes), 0) / (used + room)))
}

func percent(part float64) uint32 { return uint32(math.Round(100 * min(part, 1e4))) }
