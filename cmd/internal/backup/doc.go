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
// # Files
//
//	backup-TIME.json   the manifest, written last: the positions, and all data files that this backup needs, in order
//	data-RANDOM.zst    pages of many partitions, then their index in JSON; each is a Zstandard frame of its own
//	unfinished.json    the checkpoint: a manifest without a moment
//	writer             a random name of the run that may write; a newer run takes over
//
// A page is a BackupRecords of backup.proto. A manifest has checksums of itself, of each data file and of its index. The
// index has those of the pages.
package backup
