// Package stats summarizes measurements.
package stats

import "slices"

// MinRounds is the smallest number of rounds whose median ignores an outlier. A page must not present the result of
// fewer rounds as a median.
const MinRounds = 3

// Median returns the middle value, or the mean of the two middle values. It does not modify values, which must not be
// empty.
func Median[T ~int64 | ~float64](values []T) T {
	sorted := slices.Sorted(slices.Values(values))
	middle := len(sorted) / 2
	if len(sorted)%2 == 1 {
		return sorted[middle]
	}
	return (sorted[middle-1] + sorted[middle]) / 2
}
