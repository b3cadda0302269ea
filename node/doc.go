// Package node is a storage node. It keeps copies of partitions on its disk, serves the partitions of which it is the
// primary, and follows the primaries of the others.
//
// This package is not part of Kring's public Go API: any release may change it.
//
// # The path of a write
//
//  1. A client's stream delivers a frame of requests (session.receive). The node checks each request against the limits
//     (session.admit).
//  2. The node proposes all writes of the frame to the protocol under one lock (engine.withCore, replica.Propose). Under the
//     same lock it queues the resulting entries for the log. So the log has the protocol's order.
//  3. The store's goroutine writes and syncs all queued entries, from all partitions, and reports the position
//     (engine.onLogSynced). At the same time, the link to each follower collects the new entries and sends them in one frame
//     (frameSender.run).
//  4. The follower receives the frame (Node.Exchange) and logs the entries in the same way. It acknowledges them in its
//     next frame to the primary.
//  5. When all in-sync replicas have synced an entry, it is committed. The applier makes it visible to reads
//     (engine.applyLoop), and the answer goes into the next frame to the client (session.respond).
//
// # The path of a read
//
// The goroutine that receives a frame reads the applied state for all reads in it. Then it asks the protocol, once,
// whether the primary may answer. With a lease, it may. Otherwise the answers wait until the in-sync replicas have
// acknowledged a barrier. A read that would wait for the disk leaves its frame, and continues in a pool (disk_reads.go).
//
// # The path of a move
//
//  1. The coordinators make this node a joiner of a partition. Its cached ring delivers that (Node.applyMap).
//  2. If the primary's log cannot supply what the joiner lacks, the protocol requests a snapshot. The joiner asks the primary
//     for it (move_receive.go).
//  3. The primary sends the snapshot in chunks (move_send.go), within the coordinators' limits (package budget). It keeps the later
//     entries in its log (package account).
//  4. The joiner installs the snapshot into a new generation of its store, and the protocol switches to that (incomingSnapshot.reportInstalled).
//     The later entries follow as for any write. Heartbeats report the progress (move_progress.go).
//  5. When the joiner has caught up, the primary asks the coordinators to add it to the in-sync set (config_change.go).
//  6. The coordinators remove the old copy from the configuration. Its node deletes it 30 s later (move_stray.go).
//
// # Side jobs
//
// Backups, watches, checks, repairs, relays and measurements are packages in node/internal. side_jobs.go gives each what it needs.
//
// # Locks
//
// engine.mu guards the protocol. It is never held during I/O: the protocol asks for each read (replica.Load).
//
// session.mu guards the outgoing answers of one stream. A goroutine that holds engine.mu may signal a link, but must
// not lock session.mu. Answers are delivered after engine.mu is released.
//
// The coordinators decide which node is the primary of a partition. This package follows their partition map, and
// refuses older decisions.
package node
