package replica

import (
	"slices"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// While the core reads the disk, its node does nothing else: it acks no entry and sends no heartbeat. So after New, the core
// asks its caller for every read (Output.Loads). read_set.go has the reads of keys. This file has those of the log and of locks.

// Load is a read from the disk that the core needs. The caller calls Run, and then passes the Load to Step.
type Load struct {
	// OfKeys says that requests wait for this load. Applies and replication wait for the others.
	OfKeys bool

	run  func(Disk)
	done func()
}

func (*Load) event() {}

// Run reads the disk. It does not use the Core, so any goroutine may call it during a Step.
func (l *Load) Run(disk Disk) { l.run(disk) }

// loader starts the loads of a node, and counts them.
type loader struct {
	disk        Disk
	out         *Output
	async       bool // see Config.DefersReads
	loadingKeys int  // keys in loads that have not returned
	loadedBytes int  // see maxLoadedBytes
}

// start passes a read to the caller, or runs it now. done is called in the core when it has ended.
func (l *loader) start(ofKeys bool, run func(Disk), done func()) {
	if l.async {
		l.out.Loads = append(l.out.Loads, &Load{OfKeys: ofKeys, run: run, done: done})
		return
	}
	run(l.disk)
	done()
}

// logRead is a read of the entries from..to of a partition. It is valid while no part of that log is replaced.
type logRead struct {
	partition   ring.PartitionID
	logRewrites uint64
	from, to    uint64

	entries [][]byte
	err     error
}

const maxLogReads = 64 // reads in one load

// logReader reads entries that are no longer in memory, for one peer or for TakeApplies. It has one load at a time.
type logReader struct {
	queuedReads []logRead // the next load runs them
	loading     bool
	loadedReads []logRead // results of the last load
}

func (r *logReader) find(p *partition, from uint64) int {
	return slices.IndexFunc(r.loadedReads, func(read logRead) bool {
		return read.partition == p.id && read.logRewrites == p.logRewrites && read.from == from
	})
}

// ensureLoaded reports whether takeEntries can return entry from. If not, the next load may read it.
func (r *logReader) ensureLoaded(l *loader, p *partition, from, to uint64) bool {
	if !l.async || r.find(p, from) >= 0 {
		return true
	}
	if !r.loading && len(r.queuedReads) < maxLogReads {
		r.queuedReads = append(r.queuedReads, logRead{partition: p.id, logRewrites: p.logRewrites, from: from, to: to})
	}
	return false
}

// takeEntries is Disk.Entries for entries that r has.
func (r *logReader) takeEntries(l *loader, p *partition, from, to uint64, maxBytes int) ([][]byte, error) {
	if !l.async {
		return l.disk.Entries(p.id, from, to, maxBytes)
	}
	i := r.find(p, from)
	read := r.loadedReads[i]
	r.loadedReads = slices.Delete(r.loadedReads, i, i+1)
	return read.entries[:min(uint64(len(read.entries)), to-from+1)], read.err
}

// load reads about maxBytes of the queued entries, and then calls done.
func (r *logReader) load(l *loader, maxBytes int, done func()) {
	reads := r.queuedReads
	r.queuedReads, r.loading = nil, true
	l.start(false, func(disk Disk) {
		n := 0
		for ; n < len(reads) && maxBytes > 0; n++ {
			read := &reads[n]
			read.entries, read.err = disk.Entries(read.partition, read.from, read.to, maxBytes)
			for _, b := range read.entries {
				maxBytes -= len(b)
			}
		}
		reads = reads[:n]
	}, func() {
		r.loadedReads, r.loading = reads, false
		done()
	})
}

// afterFrame starts the load for the next frame. If the last one had room left, no member needs the other entries that are ready.
func (r *logReader) afterFrame(l *loader, roomLeft bool, maxBytes int, done func()) {
	if roomLeft {
		r.loadedReads = nil
	}
	if len(r.queuedReads) > 0 {
		r.load(l, maxBytes, done)
	}
}

// txnStateLoad is the read of the locks and decisions of a partition that opens. Nothing is applied meanwhile.
type txnStateLoad struct {
	done    bool
	entries []*entry.Entry
	err     error
}

// loadTxnState returns the result of Disk.Pending once it is read. If it has to wait for a load, it calls loaded afterwards.
// After an error, the next call reads again.
func (p *partition) loadTxnState(l *loader, loaded func()) (entries []*entry.Entry, ok bool) {
	if p.txnStateLoad == nil {
		read, id := new(txnStateLoad), p.id
		p.txnStateLoad = read
		l.start(false, func(disk Disk) { read.entries, read.err = disk.Pending(id) }, func() {
			read.done = true
			if l.async && p.txnStateLoad == read && read.err == nil {
				loaded()
			}
		})
	}
	read := p.txnStateLoad
	if !read.done {
		return nil, false
	}
	p.txnStateLoad = nil
	return read.entries, read.err == nil
}
