package capacity

import (
	"maps"
	"math"
	"slices"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// maxWriteCores is about how many cores the writes of one node can use, because replication runs under one lock.
const maxWriteCores = 4

// Input is what the leader knows at one moment.
type Input struct {
	Table          *ring.Table            // of a formed cluster
	Reports        map[ring.NodeID]Report // of the nodes that run
	Gateways       map[string]*Meter      // of those that run, by ID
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

	nodes    map[ring.NodeID]*member // those whose load is known
	gateways []*member               // likewise, sorted by ID
	members  []*member               // both, in a fixed order, so that sums are reproducible
	newNode  member                  // stands for a node that does not exist yet
	pools    []pool
	disks    map[uint64]diskSpace // by ID

	// What the whole load would take: at the primaries, and at one copy of each partition.
	primaryCores, copyCores, primaryDiskTime, copyDiskTime float64
}

// member is the present load of one node or gateway.
type member struct {
	sample
	id         string
	meter      *Meter
	cores      float64 // that it would need for its load if it batched as a saturated member does
	quotaCores float64
	pools      []int   // indexes of Model.pools
	disk       uint64  // 0: it shares none
	waiting    float64 // the part of the time in which other programs keep it from running
}

// newMember returns nil if the load is not known.
func newMember(id string, meter *Meter) *member {
	s, known := meter.mean()
	if !known {
		return nil
	}
	return &member{sample: s, id: id, meter: meter, quotaCores: meter.quotaCores, disk: meter.disk}
}

// New returns the model of a cluster.
func New(in *Input) *Model {
	m := &Model{
		table: in.Table, reports: in.Reports, minFreeBytes: in.MinFreeBytes,
		nodes: make(map[ring.NodeID]*member, len(in.Reports)),
	}
	var requests, bytes float64
	for i := range in.Table.Members {
		id := in.Table.Members[i].Node
		if n := newMember(string(id), in.Reports[id].Meter); n != nil {
			m.nodes[id] = n
			m.members = append(m.members, n)
			requests += n.requests
			bytes += n.bytes
		}
	}
	for _, n := range m.members {
		// The nodes whose load is not known may have as many requests as the others.
		n.sample = n.ofClients(requests * float64(len(m.reports)) / float64(len(m.nodes)))
	}
	for _, id := range slices.Sorted(maps.Keys(in.Gateways)) {
		if g := newMember(id, in.Gateways[id]); g != nil {
			g.sample = g.ofGateway(sizeFactor(requests, bytes))
			m.gateways = append(m.gateways, g)
			m.members = append(m.members, g)
		}
	}
	m.loads = partitionLoads(len(in.Table.Partitions), in.PartitionLoads, requests)
	m.present = m.placementOf(in.Table)
	m.measurePools()
	m.measureDisks()
	m.divideCPUTime()
	m.measureCosts()
	m.describeNewNode()
	return m
}

// known yields the nodes whose load is known, in the order of the partition map.
func (m *Model) known(yield func(ring.NodeID, *member) bool) {
	for _, n := range m.members[:len(m.nodes)] {
		if !yield(ring.NodeID(n.id), n) {
			return
		}
	}
}

// divideCPUTime finds the cores that each member needs. That is never more than its part of what the process uses.
func (m *Model) divideCPUTime() {
	processCosts := map[uint64]float64{}
	for _, n := range m.members {
		processCosts[n.meter.process] += n.totalCost()
	}
	for _, n := range m.members {
		needed := saturationFactor * (n.requestCost + m.present.writeFactor*n.recordCost)
		n.cores = n.usedCores * min(needed, n.totalCost()) / processCosts[n.meter.process]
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
	for _, n := range m.known {
		if n == m.members[0] && len(m.nodes) > 1 {
			m.newNode.pools, m.newNode.disk = slices.Clone(n.pools), n.disk
		}
		m.newNode.pools = slices.DeleteFunc(m.newNode.pools, func(p int) bool { return !slices.Contains(n.pools, p) })
		if n.disk != m.newNode.disk {
			m.newNode.disk = 0
		}
		m.newNode.quotaCores += n.quotaCores / float64(len(m.nodes))
	}
}

// load is the load of a member, as a part of what it could serve.
type load struct {
	cpu, disk usage
	waiting   float64 // see member.waiting
	// Many devices serve several operations at once, and have room even if they are never idle. Only a queue proves
	// that the time is scarce.
	diskHasQueue bool
}

// usage is the part of a resource that a member needs, together with the others that share it.
type usage struct {
	part       float64
	sharedWith int
	minor      bool // one of the others needs more of it
}

// Forecast has the loads of the nodes for one placement.
type Forecast struct {
	ids       []ring.NodeID // those whose load is known
	loads     map[ring.NodeID]load
	placement placement
	demands   []demand // for each of Model.pools
}

// forecast returns the loads of members. Each node keeps its present load, plus the cost of the shares that it gains.
func (m *Model) forecast(members []ring.Member, p placement) *Forecast {
	f := &Forecast{loads: make(map[ring.NodeID]load, len(members)), placement: p, demands: make([]demand, len(m.pools))}
	nodes, disks := make([]member, 0, len(members)), map[uint64]demand{}
	for i := range members {
		id := members[i].Node
		n, known := m.nodeAfter(id, p)
		if !known {
			continue
		}
		if p.shares[id].copy == 0 { // what the others need is no load of a node that serves nothing
			n.pools, n.disk = nil, 0
		}
		f.ids, nodes = append(f.ids, id), append(nodes, n)
		addDemands(f.demands, &n)
		disks[n.disk] = disks[n.disk].with(n.diskTime)
	}
	for _, g := range m.gateways {
		addDemands(f.demands, g)
	}
	for i, id := range f.ids {
		n := &nodes[i]
		l := m.cpuLoad(n, f.demands)
		if writes := min(m.copyCores*p.shares[id].copy*p.writeFactor, n.cores) / maxWriteCores; writes > l.cpu.part {
			l.cpu = usage{part: writes}
		}
		l.disk, l.diskHasQueue = usage{part: n.diskTime}, n.queuedTime >= minQueuedTime
		if n.disk != 0 {
			l.disk = disks[n.disk].usage(n.diskTime, 1)
		}
		f.loads[id] = l
	}
	return f
}

// nodeAfter returns a node with the shares that it has in p, and whether its load is known.
func (m *Model) nodeAfter(id ring.NodeID, p placement) (member, bool) {
	var n member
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
		n.cores, n.diskTime, n.waiting = 0, 0, 0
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

// Utilizations returns the figures of the nodes that have any, once their data has grown by addedBytes, which may be
// nil.
func (m *Model) Utilizations(f *Forecast, addedBytes map[ring.NodeID]int64) map[ring.NodeID]*kringv1.Utilization {
	all := make(map[ring.NodeID]*kringv1.Utilization, len(m.reports))
	for id, space := range m.spaces(f.placement, addedBytes) {
		all[id] = &kringv1.Utilization{SpacePercent: new(percent(space.part))}
	}
	for id, l := range f.loads {
		if all[id] == nil {
			all[id] = &kringv1.Utilization{}
		}
		all[id].CpuPercent, all[id].DiskPercent = new(l.cpuPercent()), new(percent(l.disk.part))
	}
	return all
}

// cpuPercent returns the CPU figure. A member that waits for a processor has little room, however little it does.
func (l load) cpuPercent() uint32 { return percent(max(l.cpu.part, l.waiting)) }

func percent(part float64) uint32 { return uint32(math.Round(100 * min(part, 1e4))) }
