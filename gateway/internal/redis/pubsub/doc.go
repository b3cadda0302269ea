// Package pubsub carries Redis's messages and keyspace notifications between gateways, and delivers them to subscribers.
//
//   - publish.go stores messages as versions of one key. broker.go delivers each version to the subscribers of this gateway.
//   - subscribe.go has the subscriptions of one connection.
//   - notify.go turns the changes of keys into notifications, and events.go has their names.
//   - feed.go runs the watches that broker.go and notify.go read.
//   - counts.go shares the numbers of subscribers with the other gateways.
//
// The package knows no connection and no command. It reaches them through Output, Caller and Memory, and the nodes through Cluster.
// An error with the code kverr.ValueTooLarge says that a subscription exceeds a limit.
package pubsub
