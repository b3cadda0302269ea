package capacity

// minCoreSetShare is the part of its cores that the members can take of a machine on which they do not wait, even if
// other programs leave no core idle.
const minCoreSetShare = 1.0 / 3

// pool is CPU time that members may share: that of a process, of a control group, or of some cores of a machine.
type pool struct {
	limit     float64 // in cores
	used      float64 // by the processes of the members
	available float64 // what other programs leave of limit
}

// poolKey names a pool by one of its fields.
type poolKey struct{ process, group, coreSet uint64 }

// measurePools finds the pools of all members, and how long other programs keep each member from running.
func (m *Model) measurePools() {
	indexes, counted := map[poolKey]int{}, map[uint64]bool{}
	for _, n := range m.members {
		join := func(key poolKey, limit float64) {
			if key == (poolKey{}) || limit == 0 {
				return
			}
			i, exists := indexes[key]
			if !exists {
				i, indexes[key] = len(m.pools), len(m.pools)
				m.pools = append(m.pools, pool{limit: limit, available: limit})
			}
			n.pools = append(n.pools, i)
			if !counted[n.meter.process] {
				m.pools[i].used += n.processCores
			}
		}
		join(poolKey{process: n.meter.process}, n.quotaCores)
		for _, q := range n.meter.coreSet.GetQuotas() {
			join(poolKey{group: q.GetId()}, amount(q.GetCores()))
		}
		join(poolKey{coreSet: n.meter.CoreSetID()}, float64(n.meter.coreSet.GetCores()))
		counted[n.meter.process] = true
	}
	measured := map[int]bool{}
	for _, n := range m.members {
		n.waiting = m.waitingOf(n)
		// The first member speaks for its cores. That is a node if there is one: idle gateways measure less often.
		if i, exists := indexes[poolKey{coreSet: n.meter.CoreSetID()}]; exists && !measured[i] {
			p := &m.pools[i]
			p.available = min(max(p.used+n.idleCores, minCoreSetShare*p.limit*(1-n.waiting)), p.limit)
			measured[i] = true
		}
	}
}

// waitingOf returns the part of the time in which other programs keep a member from running.
func (m *Model) waitingOf(n *member) float64 {
	waiting := n.waitingThreads / max(n.waitingThreads+n.processCores, 1)
	// Threads also wait for each other, and for the next period of a quota. Other programs have taken at most the part
	// of a pool that the members have not used, and for which no core was idle.
	for _, i := range n.pools {
		waiting = min(waiting, 1-(m.pools[i].used+n.idleCores)/m.pools[i].limit)
	}
	return max(waiting, 0)
}

// demand is what some members need of a resource that they share.
type demand struct {
	total, largest float64
	members        int
}

// with returns d with one more member.
func (d demand) with(needed float64) demand {
	return demand{total: d.total + needed, largest: max(d.largest, needed), members: d.members + 1}
}

// usage returns d as one of its members sees it.
func (d demand) usage(needed, available float64) usage {
	u := usage{sharedWith: d.members - 1, minor: needed < d.largest}
	if d.total > 0 {
		u.part = d.total / available
	}
	return u
}

// addDemands adds the cores that a member needs to the demands on its pools.
func addDemands(demands []demand, n *member) {
	for _, i := range n.pools {
		demands[i] = demands[i].with(n.cores)
	}
}

// cpuLoad returns the load of a member's quota, or that of its fullest pool.
func (m *Model) cpuLoad(n *member, demands []demand) load {
	l := load{cpu: usage{part: n.cores / n.quotaCores}, waiting: n.waiting}
	for _, i := range n.pools {
		if u := demands[i].usage(n.cores, m.pools[i].available); u.part > l.cpu.part {
			l.cpu = u
		}
	}
	return l
}
