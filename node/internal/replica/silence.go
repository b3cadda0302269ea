package replica

import "time"

// answerDelay follows how much longer a peer's answers to beacons take than its shortest one. That excess is no
// distance. Mostly, the two nodes wait for a processor.
type answerDelay struct{ shortest, mean Time }

func (d *answerDelay) record(roundTrip Time) {
	const weight = 16 // one pause of the peer changes little
	d.shortest = shorterRTT(d.shortest, roundTrip)
	d.mean += (min(roundTrip-d.shortest, Time(time.Second)) - d.mean) / weight
}

// silenceLimit returns for how long the peer may answer nothing. A saturated node pauses for several times its usual
// delay, as during a garbage collection. If it left all in-sync sets for that, its catching up would cause the next
// pause. So it gets up to twice silentAfter. A peer that answers promptly gets nothing more.
func (d *answerDelay) silenceLimit(silentAfter time.Duration) Time {
	const pauseFactor, promptDelay = 4, Time(20 * time.Millisecond)
	return Time(silentAfter) + min(pauseFactor*max(d.mean-promptDelay, 0), Time(silentAfter))
}
