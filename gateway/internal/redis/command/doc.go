// Package command has the meaning of Redis's commands on keys: strings, HyperLogLog, expiry, collections and streams.
//
// The package has no clock, and reaches the cluster only through its caller. A Spec says which keys a command uses. The caller
// reads those keys, and Run then applies the command to their entries. The same function serves a single command, a MULTI and
// a script. The pages of a large collection are read while the command runs.
//
// Answers and error texts are those of Redis 7.0. entry.go has the stored form of collections.
package command
