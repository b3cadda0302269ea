// Package store is a node's storage on disk. One segmented log holds the records of all partitions; a write is durable
// once the log is synced. Pebble holds the applied data. After a crash, New replays the log entries that Pebble lacks.
//
// This package is not part of Kring's public Go API: any release may change it.
//
// # The path of a write
//
//  1. Store.Append queues the entry for the log, and records its location in the partition's index (logIndex).
//  2. The log's goroutine writes all queued records, syncs once, and reports the position to the callback of
//     Store.Start (package wal).
//  3. When the entry is committed, Store.Apply stages its value in memory, where reads find it (stagingBuffer). A large
//     value stays in the log's file, and only a pointer to it is staged (value_separation.go).
//  4. A flush writes the staged data to Pebble, and records how far each partition is applied (flusher).
//  5. Log segments that no restart or replica needs become history, and are dropped later (log_history.go). A segment
//     with large values then becomes a value file.
//
// # The path of a read
//
// Store.Get searches the staged data, then the value cache, and then Pebble (diskStore.lookupOnce). If the record holds
// a pointer, Get reads the value from its file. A listing asks the range index which partitions may have its keys, and
// merges their staged data with that in Pebble (scan.go).
//
// # The path of a move
//
//  1. On the sender, Store.Snapshot reads one state of the partition, and keeps the later entries in the log.
//  2. On the joiner, Store.Install writes the items into a new generation, which no read sees.
//  3. A flip record in the log makes that generation the current one. The next flush deletes the old one.
//
// # Errors
//
// Damage within one value or table fails only its reads, until the node has repaired it from another replica. Any other
// failed read stops the store, as does a failed write or sync of a file. Damaged reports whether such an error proves
// that data is lost. Only then is the directory quarantined.
//
// # Locks
//
// diskStore.mu guards the partitions and their log indexes. Calls that use the files hold diskStore.closeMu shared, so
// that Close waits for them. The comment of diskStore has the order of the locks, and the layout of the directory.
//
// # Files
//
// Start with store.go, disk.go and flush.go. Related files share a prefix:
//
//	store.go, options.go, memory.go     the Store interface, its options, and a store in memory for tests
//	disk*.go                            opening and closing a directory, and the main methods of Store
//	partition.go, generation.go         the state of a partition, and the generations of its data
//	encoding.go, meta.go                the keys and records in Pebble
//	answer.go, expiry.go, txn_slots.go  answers to idempotent requests, the index of expiries, locks of transactions
//	log_*.go                            the log's index, replay, history, pins, jumps and relocation
//	staged.go, flush*.go                applied data in memory, and its flush to Pebble
//	lookup.go, cache*.go                reads of one key
//	scan*.go, walk.go                   listings
//	value_*.go                          large values and their files
//	snapshot*.go, install*.go           reading and installing a partition's state
//	gc*.go                              garbage collection of answers, expiries, the log, tables and values
//	pebble*.go                          Pebble's options, its MANIFEST, and the pacing of compactions
//	space*.go, probe.go                 free and reserved disk space, and a write that times an idle disk
//	measure*.go                         the sizes of copies and keys
//	check*.go, damage*.go, repair*.go   finding, tracking and repairing damage while the store is in use
//	quarantine*.go, salvage.go          replacing a damaged directory, and copying what is still readable
//	membership*.go, text_file.go        the small text files that tie the store to its cluster
//	worker.go, faults.go                background goroutines, and fault injection for tests
//
// The packages in internal have the log (wal), the repair of tables (tablerepair), two indexes for listings (rangeindex
// and gaps), and helpers (diskio, keyspan and faultfs). Package storetest tests what every Store must do.
package store
