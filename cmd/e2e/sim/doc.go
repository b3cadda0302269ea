// Package sim runs whole clusters in one process, on virtual time, and lets faults, operations and recoveries overlap.
// docs/internals/simulation.md explains it. Run it with `make sim-cluster`: its files need the build tag sim.
package sim
