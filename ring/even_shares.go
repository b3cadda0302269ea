package ring

// EvenShares returns the part of all partitions of which each member would hold a copy in a balanced cluster of only
// these members. It follows their weights and zones, as a plan does.
func EvenShares(members []Member, replicas int) []float64 {
	quotas, zoneIndexes := make([]quota, len(members)), map[string]int{}
	var zones [][]*quota
	for i := range members {
		quotas[i] = quota{weight: float64(max(members[i].Weight, 1)), maxShare: 1}
		zone, _ := SplitZone(members[i].Zone)
		z, known := zoneIndexes[zone]
		if !known || zone == "" { // a node without a zone is a zone of its own
			z, zones = len(zones), append(zones, nil)
			zoneIndexes[zone] = z
		}
		zones[z] = append(zones[z], &quotas[i])
	}
	computeShares(zones, replicas, 1)
	shares := make([]float64, len(members))
	for i := range quotas {
		shares[i] = quotas[i].share
	}
	return shares
}
