// Package state is the state that the coordinators replicate: members, partitions, operations, limits and events. It is
// a pure state machine. Every coordinator applies the same commands from the raft log in the same order and reaches the
// same state. So nothing here may read a clock, a random number or a setting of the process. If one coordinator refuses
// a command, all refuse it.
//
// This package is not part of Kring's public Go API: any release may change it.
//
// state.go holds the state and Apply, which calls one method for each kind of command. snapshot.go writes and reads the
// whole state. register.go decides whether a node may join, return, or replace its data directory. Package ring holds
// the rules for configuration changes.
//
// Coordinators of released builds apply the same log: the result of a command that they know must never change.
package state
