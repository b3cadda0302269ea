// Package web is the gateway's frontend for HTTP. It has the routes for keys, and checks every request before its
// handler runs.
//
// A request for a key goes through these steps:
//
//  1. Package httpconn gives the connection a slot, or lets it wait in the accept queue. During a flood, its own small parser
//     refuses plain requests. net/http reads the header of all others, under a deadline.
//  2. routes.go begins an exchange.Exchange, which holds the start time, the request ID and the status. It checks the Host,
//     the origin, the token (access.go) and the limit of requests in flight.
//  3. chi routes the request. Nothing cleans or redirects the path.
//  4. request.go cuts the key out of the path and decodes it exactly once.
//  5. kv.go (reads) and mutate.go (writes) have the handlers. The Exchange reads the body and waits for the request's turn.
//     Then the handler calls the Go client.
//  6. The Exchange sends the answer, or the handler's error in the form of package problem.
//
// Such a request calls the Go client once and starts no goroutine, unless it is a read with wait= (long_poll.go).
//
// Package admin has the routes for operators, and package dashboard the files of the page. The imports run one way:
//
//	web → admin | dashboard → exchange → httpconn → problem
package web
