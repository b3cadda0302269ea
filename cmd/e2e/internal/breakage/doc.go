// Package breakage has the faults that only tests inject: full and damaged disks, failing syncs, wrong clocks,
// degraded hosts and processes that do not belong to the cluster. Its types implement the interfaces of package
// bench/faults.
package breakage
