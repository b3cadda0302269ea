// Package backup writes backups of a cluster's keys, and prunes them. Package archive has their format, and package readback reads them.
// The tests with a model cover all three, and are in this package.
//
// # One moment
//
// A backup copies first and chooses its moment last:
//
//  1. It scans the keys of each partition in pages. Clients keep writing, so each page is of another time. The backup
//     records the partition's position before the first page.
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
// Pages of older backups have no marks. Their epoch must be unchanged, and some node must have run all the time.
// A backup builds on earlier files only if every partition has such a proof (base.go).
//
// # Continuous backups
//
// A continuous backup takes exact positions, a cut, every second (continuous_cuts.go). It reads the logs up to them
// (continuous_step.go), and saves them as a segment (continuous_outbox.go). Each stage has a bounded queue, so a slow target does not
// delay the cuts. The continuous backup takes backups beside that. The moment of each is one of its cuts, and its manifest names the
// folder of the segments that follow. So a restore of any cut is a backup and the segments after it (readback/restore_segments.go). Marks prove
// that each page continues the one before. If they cannot, a backup begins a new period.
package backup
