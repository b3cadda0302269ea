// Package counter has the arithmetic of increments, which nodes, the Go client and Redis's port share.
package counter

import "strconv"

// MaxBytes bounds the length of a counter's value: a sign and 19 digits.
const MaxBytes = 20

// Add returns a + b, and false if the sum exceeds an int64.
func Add(a, b int64) (sum int64, ok bool) {
	sum = a + b
	return sum, (sum > a) == (b > 0)
}

// Increment adds delta to the decimal number in a key's value. An absent key counts as 0. It returns false if the value
// or the sum is not an int64.
func Increment(value []byte, exists bool, delta int64) (sum int64, ok bool) {
	if !exists {
		return delta, true
	}
	if len(value) > MaxBytes {
		return 0, false
	}
	n, err := strconv.ParseInt(string(value), 10, 64)
	sum, ok = Add(n, delta)
	return sum, ok && err == nil
}
