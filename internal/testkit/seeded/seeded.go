// Package seeded makes property tests repeatable.
package seeded

import "flag"

// Properties gives package rapid a fixed seed, so that no run of the tests fails by chance. Call it before the flags are
// parsed: -rapid.seed=0 -rapid.checks=100000 then searches for new cases.
func Properties() {
	if err := flag.Set("rapid.seed", "1"); err != nil {
		panic(err) // the tests do not use rapid
	}
}
