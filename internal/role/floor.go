package role

import "github.com/kringdb/kring/ring"

// A forced recovery and a restore that raises versions both raise the floor of a partition, but only the first one drops writes. A backup
// must tell them apart later, whatever the coordinators have forgotten. So a restore raises a floor by a multiple of floorStep, and a
// recovery never does. The step is a prime, so no number of recoveries of an empty partition adds up to it in practice.
const floorStep = 1<<20 - 3

// Lossless reports whether only restores can have moved the floor of a partition from before to after.
func Lossless(before, after uint64) bool { return after >= before && (after-before)%floorStep == 0 }

// LosslessAbove returns the lowest number from least on for which ring.Override moves a floor as a restore must. least must not be
// below the floor.
func LosslessAbove(floor, least uint64) uint64 {
	return least + (floorStep-(least+ring.OverrideGap-floor)%floorStep)%floorStep
}

// LossyAbove is LosslessAbove for a recovery.
func LossyAbove(floor, least uint64) uint64 {
	if least >= floor && Lossless(floor, least+ring.OverrideGap) {
		return least + 1
	}
	return least
}
