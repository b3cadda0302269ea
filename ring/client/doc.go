// Package client is Kring's Go client. It holds the partition map, follows its changes, and sends each request directly
// to the primary of the key's partition. It retries failed requests where that is safe, until the deadline of the
// call's context.
//
// Programs that store data need Open, the methods of Client, the Options and the Err… values: see the examples.
//
// Coordinators and CachedRing are for programs that operate a cluster: they start operations, change limits and follow
// events. Kring's own members use them too. Most programs use the gateway's REST API or the command line instead.
//
// The remaining sections are for readers of the source.
//
// # The path of a request
//
//  1. A method such as Put builds a call (kv.go). Client.do validates it, and gives a mutation its request ID.
//  2. Each attempt looks up the partition's primary in the cached ring (Client.attempt). With Config.Zone, a read may
//     first try a follower in that zone (Client.readInZone).
//  3. The attempt passes the limits for that node (Client.send), and takes the stream for small requests or the one for
//     large values (node.roundTrip).
//  4. The stream sends many requests in one frame, and wakes each caller when its answer arrives (batchStream).
//  5. After a failure, call.classifyRetry decides whether to retry. A mutation that may have been logged keeps its
//     request ID, so it is never applied twice.
//
// # The path of a failover
//
// The cached ring receives the new primary from a coordinator (CachedRing.Run), or earlier with a node's refusal
// (CachedRing.Overlay). The client withdraws the requests that wait at the old primary (Client.withdrawMisroutedLoop), and they
// continue at step 5. If the coordinators reach a node that this client cannot, another node relays the connection
// (node_detour.go).
//
// # Listings and watches
//
// Scan reads pages from all primaries, and merges them in key order (scan.go). All watches of a client share one feed
// from each node. The hub distributes the changes, and lets slow watches catch up from the nodes' history (watchHub).
//
// # Locks
//
// A published partition map is never modified, so requests read it without a lock. batchStream.mu guards the queued and
// unanswered requests of one stream. The hub has no lock of its own: feedManager.mu guards it.
//
// # Files
//
// Start with api.go, client.go and call.go. Related files share a prefix:
//
//	api.go, config.go, errors.go  the public types, options, defaults and errors
//	client.go                     Open, Close and the client's goroutines
//	kv*.go                        calls for single keys, Batch and DeletePrefix
//	atomic*.go                    transactions with their increments, Update, reservations and guards
//	scan*.go                      listings, with their routes and their memory budget
//	watch*.go                     watches, with their hub, feeds, positions and stalls
//	call*.go                      the attempts of one request: retries, idempotency and near reads
//	node*.go                      the connections to a node: admission, large transfers and relays
//	stream*.go                    frames of requests: queues, deadlines and health checks
//	cached_ring*.go               the client's copy of the partition map
//	coordinators*.go              seeds, and calls to any coordinator that answers
//	backup*.go                    the calls with which gateways serve backups, restores and standbys
//	admin_*.go                    queries for operators: locations, load, usage and checks
//	dial.go, security.go          gRPC connections, TLS and tokens
//
// Package internal/near chooses the follower for a near read, and internal/credit paces a restore.
package client
