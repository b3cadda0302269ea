// Package bench measures Kring, and checks Kring's guarantees during the measurement.
//
// This package is not part of Kring's public Go API: any release may change it.
//
// A Workload chooses the next operation, a Target carries it out, a Runner sets the pace, and a Recorder keeps the
// results. The parts know each other only by their interfaces. So the fault tests and the drivers of the peers bring
// their own targets. History checkers receive every operation through Config.Observe.
//
// # Time
//
// An open loop (Pace.Rate) follows a schedule: operation i is due at i/rate. Latency counts from that intended start,
// and service time from the moment it has a connection. So a server that stalls cannot hide the stall by delaying the
// generator (coordinated omission). The generator counts and prints the slots that it started late or never.
//
// A closed loop (Pace.Workers alone) starts the next operation of a worker when the last one has ended. There latency
// equals service time, except for the wait for a connection. A stall shows as one slow operation per worker.
// Use a closed loop to measure throughput.
//
// # The account
//
// Each operation enters the Account once: as answered, failed, still waiting, or never sent. The rate, the verdict, the
// thresholds and the steps of a sweep derive from it. TestRunEqualsItsModel compares all of them with model servers.
//
// # Correctness
//
// Every value carries a checksum keyed with its key, and a counter that is unique in the run (AppendValue). An answer
// with the wrong bytes counts as the error "corrupt", and so does one that contradicts an earlier answer (keyHistory).
// Errors are counted by kverr name. The latency of successful
// operations excludes them. Result.Generator reports where the generator itself could not keep up.
//
// # Limits
//
// The package starts no server, and sees only what a user sees. No target retries a mutation whose outcome is unknown,
// because a history with hidden retries cannot be checked. The gateway or the Go client may repeat a request under one
// request id. The cluster then applies it exactly once, within the call.
package bench
