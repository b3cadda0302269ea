// Package web is the gateway's door for HTTP: REST and the dashboard.
//
// A request for a key goes through these steps:
//
//  1. net/http reads the header under a deadline. If net/http itself refuses a request (bad escapes, too many header
//     bytes), listener.go turns the refusal into problem+json.
//  2. routes.go takes an exchange from a pool, which holds the start time, the request ID and the status. It checks the
//     Host, the origin, the token (access.go) and the limit of requests in flight. Then chi routes the request.
//     Nothing cleans or redirects.
//  3. request.go cuts the key out of the path and decodes it exactly once. It also parses the query and the attributes.
//     conditions.go and idempotency.go parse the other headers.
//  4. kv.go (reads) and mutate.go (writes) have the handlers. body.go reads the body under a deadline that enforces a
//     minimum rate. Then the handler calls the Go client.
//  5. The handler encodes the answer. problem.go renders all errors.
//
// Such a request calls the Go client once and starts no goroutine, unless it is a read with wait= (wait.go).
package web
