// Package usage finds out which keys take the space: it adds up keys and bytes by the next part of their names.
//
// A node reads for a limited time, in two passes (Measure):
//
//  1. In every partition, it reads the first keys of each part, and skips the rest of the part. So a part with few keys is
//     exact, however large its values are.
//  2. It reads the skipped ranges. Keys hash evenly, so the ranges of one part are alike in all partitions, and form one stratum
//     of a stratified sample. A range that is much larger on disk than the others has a hash tag, and is a stratum of its own.
//     The strata take turns until all is read or the time is over. Then each one extrapolates what it has not read.
//
// If a node is too slow to finish the first pass, the partitions that it has reached predict the others.
//
// The pages of Redis's collections are never read. Their anchors lead to the heads, which know the size of the pages. So a
// huge collection is found even if the sample misses its key.
//
// The package has no clock and does no I/O itself. The gateway adds up the answers of the nodes in a Tally.
package usage
