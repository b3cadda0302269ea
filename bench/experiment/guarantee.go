package experiment

import (
	"errors"
	"fmt"
)

// Reads describes what a read sees.
type Reads string

// The kinds of reads, from the strongest to the weakest.
const (
	Linearizable Reads = "linearizable"
	// FromPrimary is the value of the node that considers itself the primary. After a failover the value may be old. It
	// may also belong to a write that is lost afterwards.
	FromPrimary Reads = "of the primary"
	AnyCopy     Reads = "of any copy, which may be old"
	// NoStore is an answer that does not depend on any write.
	NoStore Reads = "of a constant"
)

// Guarantee describes what a system guarantees in this setup while nothing has failed.
type Guarantee struct {
	Copies int `json:"copies"` // copies of each key; 0 if the system is not a store
	// Acknowledged is the number of copies that have a write when it is acknowledged. Synced is the number of copies
	// that have it on disk at that time.
	Acknowledged int    `json:"copies_at_acknowledgement"`
	Synced       int    `json:"synced_copies_at_acknowledgement"`
	Sync         string `json:"sync"` // the sync policy in words
	Reads        Reads  `json:"reads"`
}

func (g Guarantee) isComplete() bool { return g.Sync != "" && g.Reads != "" }

// Access says whether a comparison reads or writes keys.
type Access uint8

// The kinds of access.
const (
	Reading Access = 1 << iota
	Writing
)

// Side is one side of a comparison.
type Side struct {
	Name      string
	Guarantee Guarantee
}

// errGuaranteeUnstated means that no ratio is possible, because a side does not state its guarantee.
var errGuaranteeUnstated = errors.New("a side does not state its guarantee: no ratio is given")

// Differences lists the differences between the guarantees of a and b that matter for the given access. The list is
// empty if there are none. Differences fails if a side does not state its guarantee: then there must be no ratio.
func Differences(a, b Side, does Access) ([]string, error) {
	if !a.Guarantee.isComplete() || !b.Guarantee.isComplete() {
		return nil, errGuaranteeUnstated
	}
	ga, gb := a.Guarantee, b.Guarantee
	if ga.Reads == NoStore || gb.Reads == NoStore {
		if ga.Reads == gb.Reads {
			return nil, nil
		}
		which := a
		if gb.Reads == NoStore {
			which = b
		}
		return []string{which.Name + " stores nothing"}, nil
	}
	var all []string
	number := func(what string, x, y int) {
		if x != y {
			all = append(all, fmt.Sprintf("%s: %s %d, %s %d", what, a.Name, x, b.Name, y))
		}
	}
	number("copies", ga.Copies, gb.Copies)
	if does&Writing != 0 {
		number("copies that have an acknowledged write", ga.Acknowledged, gb.Acknowledged)
		number("of those synced", ga.Synced, gb.Synced)
	}
	if does&Reading != 0 && ga.Reads != gb.Reads {
		all = append(all, fmt.Sprintf("reads: %s %s, %s %s", a.Name, ga.Reads, b.Name, gb.Reads))
	}
	return all, nil
}
