// Package archive has the format of backups, and the catalog of a target. Package backup writes them, and package readback reads them.
//
// # Moments
//
// The catalog alone decides which moments a target has (chain.go). Restores, changes, retention and the target's owner
// all derive from its chains. In this chain, the writer restarted after segment 3, and continued in a second folder:
//
//		          |--- SegmentRange (A) --|--- SegmentRange (B) --|
//		backup ----- 1 ------ 2 ------ 3 ----- 1 -------- 2 ---------  next backup
//		             ^        |interval|       ^
//		            Cut                  RestorePoint
//		|------------------------- Chain -------------------------|
//
//	  - A [Chain] is a backup and the segments that continue it.
//	  - A [SegmentRange] is the part of a chain that lies in one folder.
//	  - A [Cut] has the position of each partition's log after a backup or a segment.
//	  - A stateInterval is the time for which the keys had the state of one cut.
//	  - A [RestorePoint] is a moment that can be restored, with the backup and the last segment that the restore reads.
//
// Package readback adds the terms of readers. A Period joins intervals that have no gap between them.
// A SegmentPosition lies after one segment, a ReaderState says at which position a reader's keys are,
// and a FollowResult says why the reader can get no further.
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
//	idle/until         until when an idle cluster has had the state of the last segment (idle_marker.go)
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
package archive
