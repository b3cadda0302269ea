package ring

// FenceMode says who may change the keys of a cluster.
type FenceMode uint32

// The modes of a Fence. The numbers are those of the protocol.
const (
	FenceOpen      FenceMode = iota // clients write
	FenceClosing                    // nodes refuse writes, but some may not know that yet
	FenceReadOnly                   // every node refuses writes, and all earlier ones have ended
	FenceStandby                    // only the applier of a continuous backup writes
	FencePromoting                  // only the promotion writes
)

// Fence is the setting that stops the writes of clients. The zero value is open.
type Fence struct {
	// Number rises with every change. A process that restores keys owns them under the number that its own change
	// has set. Its writes carry that number, so a later owner ends the right of every earlier one.
	Number   uint64
	Holder   uint64 // random ID of the process that has set the fence
	Mode     FenceMode
	Promoted bool // the cluster was a standby, and never becomes one again
	// Restoring lists the ranges of unfinished restores: their owners, and whether they are closed to the reads and
	// writes of clients, in any Mode. Its encoding is internal; empty: none.
	Restoring string
	// Loading closes all keys to clients, until a standby has completed its first load. Its end keeps Number.
	Loading bool
}

// Closed reports whether nodes refuse the writes of clients.
func (f Fence) Closed() bool { return f.Mode != FenceOpen }

// Standby reports whether the keys come from the backup of another cluster, and may show a part of a change.
func (f Fence) Standby() bool { return f.Mode == FenceStandby || f.Mode == FencePromoting }

// Reason says why a closed fence refuses the write of a client.
func (f Fence) Reason() string {
	if f.Standby() {
		return "this cluster is a standby, and takes no writes: write to its source, or run 'kring restore TARGET --promote'"
	}
	return "this cluster is read-only: write to the cluster that has replaced it, or run 'kring readonly off'"
}
