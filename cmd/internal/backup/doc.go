// Package backup takes backups of a cluster's keys, and restores them.
//
// # One moment
//
// A backup copies first and chooses its moment last:
//
//  1. It scans the keys of each partition in pages. Clients keep writing, so each page is of another time. The backup
//     notes the partition's position before the first page.
//  2. It follows each partition's log from that position on.
//  3. When all partitions are scanned, it asks for exact positions (node/backup_hold.go). They are later than every page.
//  4. It reads each log up to its position.
//
// If a key has changed since the scan began, the log has its last change. Otherwise the page has its value. So the pages
// and the log together are the state at the moment. All of it is committed, so every later primary can serve the rest,
// and no node keeps a snapshot. If a log no longer reaches back, the backup scans that partition again, with only the
// names of unchanged keys, and chooses a later moment.
//
// An incremental backup begins at step 2, with the positions and files of the backup before. A resumed one does the same
// with those of its checkpoint.
//
// # Proof
//
// After all disks were set back, a log uses its sequence numbers and epochs again. So each page comes with a mark of the
// newest entry that it reflects, and the primary checks that mark before it returns the next page (node/internal/backup/mark.go).
// Nodes of older releases have no marks. For them, the epoch must be unchanged, and some node must have run all the time.
// A backup builds on earlier files only if every partition has such a proof (base.go).
//
// # Continuous backups
//
// A continuous backup takes exact positions, a cut, every second (continuous_cuts.go). It reads the logs up to them
// (continuous_step.go), and saves them as a segment (continuous_outbox.go). Each stage has a bounded queue, so a slow target does not
// delay the cuts. The continuous backup takes backups beside that. The moment of each is one of its cuts, and its manifest names the
// folder of the segments that follow. So a restore of any cut is a backup and the segments after it (restore_segments.go). Marks prove
// that each page continues the one before. If they cannot, a backup begins a new period.
//
// # Moments
//
// The catalog alone decides which moments a target has (chain.go). A chain is a backup and its segments. A span is the time for
// which one cut of a chain is valid. Periods, restores, changes, retention and the target's owner all derive from these.
//
// A Tail follows a target for a standby: it reads the folders from its own place on, as long as they lead to the last chain.
// Each record is the whole state of its key, so the reader may apply a segment twice.
//
// # Files
//
//	backup-TIME.json   the manifest, written last: the positions, and all data files that this backup needs, in order
//	data-RANDOM.zst    pages of many partitions, then their index in JSON; each is a Zstandard frame of its own
//	data-RANDOM.age    the same, with each frame encrypted as an age message of its own
//	unfinished.json    the checkpoint: a manifest without a moment
//	writer             a random name of the run that may write; a newer run takes over
//	streamer           the same for a continuous backup
//	stream/FOLDER/NUMBER-AFTER-MOMENT  a segment (segment.go); FOLDER has a marker (folder.go)
//	idle/until         until when an idle cluster has had the state of the last segment (pulse.go)
//
// Stored names call a continuous backup a stream, as released versions do.
//
// Apart from idle/until, only unfinished.json, writer and streamer are ever overwritten.
// If the target refuses that, they continue as
// unfinished-1.json, writer-1 and so on. markers.go describes the empty files with which restores and checks inform
// later runs.
//
// A page is a BackupRecords of backup.proto. A manifest has checksums of itself, of each data file and of its index. The
// index has those of the pages. All checksums are of the stored bytes, so that no secret key is needed to check them.
//
// # Formats
//
// Format 1 is not encrypted. Format 2 is encrypted, except for the manifest; that has the name of no key. A reader refuses
// a newer format, and ignores fields that it does not know. barrier.go keeps older readers from a wrong order.
package backup
