//go:build race

package replica

const raced = true // with the race detector, tests take ten times as long, and the core has no goroutines to race
