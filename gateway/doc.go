// Package gateway serves Kring over HTTP. It is a thin layer: it decodes a request, calls the Go client once and
// encodes the answer. A gateway can lose all of its state without harm.
//
// A request goes through these steps:
//
//  1. net/http reads the header under a deadline. If net/http itself refuses a request (bad escapes, too many header
//     bytes), listener.go turns the refusal into problem+json.
//  2. server.go takes an exchange from a pool, which holds the start time, the request ID and the status. It checks the
//     Host, the origin and the limit of requests in flight. Then it calls the chi router. Nothing cleans or redirects.
//  3. request.go cuts the key out of the path and decodes it exactly once. It also parses the query and the headers.
//  4. kv.go (reads) and mutate.go (writes) have the handlers. body.go reads the body under a deadline that enforces a
//     minimum rate. Then the handler calls the Go client once.
//  5. The handler encodes the answer. problem.go renders all errors.
//
// For a request for a key, the gateway asks no coordinator, because the Go client holds the partition map. It starts no
// goroutine for such a request, and it caches no values.
package gateway
