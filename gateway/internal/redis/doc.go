// Package redis is the gateway's frontend for Redis's protocol. docs/redis.md describes it for users.
//
// What Redis promises holds: a command, a MULTI and a script are each atomic over any keys, and a connection's commands
// take effect in their order. The frontend refuses what it cannot keep.
//
// The way of a command:
//
//   - conn.go reads all commands that have arrived, and package output sends the answers.
//   - dispatch.go checks a command and its rights. A command on keys, a script or a MULTI becomes a task (task.go).
//   - pipeline.go joins the consecutive tasks of a connection into a job. backlog.go drops them after a timeout, or if the
//     client has left.
//   - scheduler.go lets one round at a time write a key. The jobs that wait for any common key form a round, which rounds.go runs.
//   - attempt.go runs a round's tasks in memory, on the keys as it has read them. commit.go then writes all changes in one
//     request, on the condition that no key that was read has changed. After a conflict, the tasks run again.
//   - fetch.go reads the keys of an attempt, and pages.go the pages of large collections. Package sweep deletes unused pages.
//   - bulk.go gives a task with thousands of keys or pages more time, and keeps its absent keys out of the transaction.
//   - fast_path.go skips the attempt where one call of the client does the same.
//   - blocking.go makes a command that has found nothing a waiter (package waiters). A later attempt runs it again (blocking_serve.go).
//
// messages.go has the commands for messages and keyspace notifications. Package pubsub stores and delivers them.
//
// Only the condition of the commit makes a task atomic. Rounds and reservations just make conflicts rare. TestAblations
// counts what each such tactic saves.
//
// Package command has the meaning of each command, and package script runs Lua. Package resp is the wire format, and package
// layout names the stored keys.
package redis
