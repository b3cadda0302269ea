package faults

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// This file checks a history of list appends for strict serializability. The method is that of Kingsbury and Alvaro, "Elle:
// Inferring Isolation Anomalies from Experimental Observations" (2020). Each element is unique, so a list shows the order of
// its writes, and a read shows which writes came before it. If the resulting dependencies have a cycle, no serial order exists.

// listAccess is what a transaction did with one list.
type listAccess struct {
	key          int
	elementsRead []int // the elements that it saw, or on which its condition depends
	isAppend     bool
}

// transaction is one request of a history. A request for a single key is a transaction with one access.
type transaction struct {
	id                   int // unique in its history; also the element that it appends
	callTime, returnTime time.Duration
	outcome              Outcome
	accesses             []listAccess
}

func (t *transaction) String() string {
	var parts []string
	for _, a := range t.accesses {
		verb := "reads"
		if a.isAppend {
			verb = "appends to"
		}
		parts = append(parts, fmt.Sprintf("%s list %d at length %d", verb, a.key, len(a.elementsRead)))
	}
	return fmt.Sprintf("T%d (%v to %v, %s: %s)", t.id, t.callTime, t.returnTime, t.outcome, strings.Join(parts, ", "))
}

// history is the transactions on one set of lists.
type history struct {
	appliedTxns []*transaction // acknowledged, or of unknown outcome and seen by another one
	lists       map[int][]int  // the longest known contents of each key
}

// newHistory finds the applied transactions and the contents of the lists. It returns an error if the lists alone prove a
// violation.
func newHistory(all []*transaction) (*history, error) {
	h := &history{lists: make(map[int][]int)}
	byID, seen := make(map[int]*transaction), make(map[int]bool)
	for _, t := range all {
		byID[t.id] = t
		for _, a := range t.accesses {
			for _, element := range a.elementsRead {
				seen[element] = true
			}
		}
	}
	for _, t := range all {
		if t.outcome == Failed && seen[t.id] {
			return nil, fmt.Errorf("%v was refused, and a read has its element", t)
		}
		if t.outcome == Failed || t.outcome == Unknown && !seen[t.id] {
			continue
		}
		h.appliedTxns = append(h.appliedTxns, t)
		for _, a := range t.accesses {
			if err := h.extendList(t, a); err != nil {
				return nil, err
			}
		}
	}
	for key, list := range h.lists {
		for place, element := range list {
			wrote := func(a listAccess) bool { return a.isAppend && a.key == key && len(a.elementsRead) == place }
			if t := byID[element]; t == nil || !slices.ContainsFunc(t.accesses, wrote) {
				return nil, fmt.Errorf("list %d has element %d at index %d, where no transaction has put it", key, element, place)
			}
		}
	}
	return h, nil
}

// extendList adds the contents that an access shows. Of any two contents of a list, one must continue the other.
func (h *history) extendList(t *transaction, a listAccess) error {
	contents, known := a.elementsRead, h.lists[a.key]
	if a.isAppend {
		contents = append(slices.Clip(contents), t.id)
	}
	for i := range min(len(contents), len(known)) {
		if contents[i] != known[i] {
			return fmt.Errorf("list %d has both %d and %d at index %d, so a write was lost: %v", a.key, known[i], contents[i], i, t)
		}
	}
	if len(contents) > len(known) {
		h.lists[a.key] = contents
	}
	return nil
}

// dependency says that a transaction precedes another one in every valid serial order.
type dependency struct {
	from, to int // indexes in history.appliedTxns
	reason   string
}

// dependencies returns the dependencies that start at each applied transaction. Every append also reads its list, so the
// order of two writes needs no dependency of its own.
func (h *history) dependencies() [][]dependency {
	index := make(map[int]int, len(h.appliedTxns))
	for i, t := range h.appliedTxns {
		index[t.id] = i
	}
	graph := make([][]dependency, len(h.appliedTxns))
	add := func(from, to int, why string) {
		if from != to {
			graph[from] = append(graph[from], dependency{from, to, why})
		}
	}
	for i, t := range h.appliedTxns {
		for _, a := range t.accesses {
			list, n := h.lists[a.key], len(a.elementsRead)
			if n > 0 {
				add(index[list[n-1]], i, "wrote what was read by")
			}
			if n < len(list) {
				add(i, index[list[n]], "did not see the write of")
			}
		}
	}
	for i, t := range h.appliedTxns {
		if t.outcome == Unknown { // it may have been applied at any later time
			continue
		}
		// Only successors that begin before the first of them ends need a dependency. The others follow that one.
		firstEnd := time.Duration(1<<63 - 1)
		for _, later := range h.appliedTxns {
			if t.returnTime < later.callTime && later.outcome == OK {
				firstEnd = min(firstEnd, later.returnTime)
			}
		}
		for j, later := range h.appliedTxns {
			if t.returnTime < later.callTime && later.callTime <= firstEnd {
				add(i, j, "ended before the start of")
			}
		}
	}
	return graph
}

// checkCycles returns an error that describes a cycle of dependencies, if there is one.
func (h *history) checkCycles() error {
	graph := h.dependencies()
	start, found := findVertexOnCycle(graph)
	if !found {
		return nil
	}
	var text strings.Builder
	for _, d := range shortestCycle(graph, start) {
		fmt.Fprintf(&text, "\n\t%v %s T%d", h.appliedTxns[d.from], d.reason, h.appliedTxns[d.to].id)
	}
	return fmt.Errorf("no serial order exists:%s", text.String())
}

// findVertexOnCycle returns a transaction that is part of a cycle.
func findVertexOnCycle(graph [][]dependency) (int, bool) {
	entered, left := make([]bool, len(graph)), make([]bool, len(graph))
	var visit func(i int) (int, bool)
	visit = func(i int) (int, bool) {
		if entered[i] {
			return i, !left[i]
		}
		entered[i] = true
		for _, d := range graph[i] {
			if at, found := visit(d.to); found {
				return at, true
			}
		}
		left[i] = true
		return 0, false
	}
	for i := range graph {
		if at, found := visit(i); found {
			return at, true
		}
	}
	return 0, false
}

// shortestCycle returns the shortest cycle through start, which must be part of one.
func shortestCycle(graph [][]dependency, start int) []dependency {
	reachedBy := make(map[int]dependency)
	for queue := []int{start}; len(queue) > 0; queue = queue[1:] {
		for _, d := range graph[queue[0]] {
			if _, reached := reachedBy[d.to]; !reached {
				reachedBy[d.to], queue = d, append(queue, d.to)
			}
		}
	}
	cycle := []dependency{reachedBy[start]}
	for cycle[0].from != start {
		cycle = slices.Insert(cycle, 0, reachedBy[cycle[0].from])
	}
	return cycle
}
