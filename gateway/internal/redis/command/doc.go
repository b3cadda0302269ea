// Package command has the meaning of Redis's commands on keys: strings, expiry, hashes, sets, sorted sets and lists.
//
// The package does no I/O and has no clock. A Spec says which keys a command uses. The caller reads those keys, and Run
// then applies the command to their entries. The same function serves a single command, a MULTI and a script.
//
// Answers and error texts are those of Redis 7.0. entry.go has the stored form of collections.
package command
