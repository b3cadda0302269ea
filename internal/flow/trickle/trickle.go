// Package trickle separates a slow link from one that has failed. It is apart from package flow because the pure state
// machines need it too.
package trickle

import "time"

const (
	minBytesPerSecond = 16 << 10 // up to this rate, a connection makes no progress
	// MaxWait is the most that progress adds to a timeout. The bytes may be those of other calls.
	MaxWait = 2 * time.Minute
)

// IsProgress reports whether so many bytes in so much time are progress.
func IsProgress(bytes uint64, in time.Duration) bool {
	return float64(bytes) > minBytesPerSecond*in.Seconds()
}

// MaxTransferTime returns how long bytes may take to cross a link. It is for a side that cannot observe them.
func MaxTransferTime(bytes int) time.Duration {
	return min(time.Duration(bytes)*time.Second/minBytesPerSecond, MaxWait)
}
