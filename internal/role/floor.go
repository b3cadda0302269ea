package role

import "github.com/kringdb/kring/ring"

// A forced recovery and a restore that raises versions both raise the floor of a partition, but only the first one drops writes. A backup
// must tell them apart later, whatever the coordinators have forgotten. So a restore raises a floor by a multiple of floorStep, and a
// recovery never does. The step is a prime, so no number of recoveries of an empty partition adds up to it in practice.
const floorStep = 1<<20 - 3

// IsLosslessFloorChange reports whether only restores can have moved the floor of a partition from before to after.
func IsLosslessFloorChange(before, after uint64) bool {
	return after >= before && (after-before)%floorStep == 0
}

// NextLosslessSeq returns the lowest number from minSeq on for which ring.Override moves a floor as a restore must.
// minSeq must not be below the floor.
func NextLosslessSeq(floor, minSeq uint64) uint64 {
	return minSeq + (floorStep-(minSeq+ring.OverrideGap-floor)%floorStep)%floorStep
}

// NextLossySeq is NextLosslessSeq for a recovery.
func NextLossySeq(floor, minSeq uint64) uint64 {
	if minSeq >= floor && IsLosslessFloorChange(floor, minSeq+ring.OverrideGap) {
		return minSeq + 1
	}
	return minSeq
}
