// Package readback reads backups: it restores, lists and verifies them, and follows them for a standby. It writes only markers.
//
// A Tail follows a target for a standby: it reads the folders from its own position on, as long as they lead to the last chain.
// Each record is the whole state of its key, so the reader may apply a segment twice.
package readback
