// Package httpconn runs net/http for the gateway. It gives each connection a slot, refuses the plain requests of a flood
// before net/http reads them, turns the refusals of net/http into problem+json, and notices clients that have left.
//
// That work depends on details that net/http does not promise, and no other package may depend on them. For each
// assumption below, TestAssumptions has a subtest of that name against a plain http.Server. If one fails with a new
// release of Go, fix the file that it names.
//
//   - Buffer (refuse.go): net/http asks for 4 KiB at the beginning of a request. If it holds a part of one, it asks for less.
//   - Framing (refuse.go): net/http ends a plain request at the same byte as parsePlainHead. FuzzPlainHead checks that too.
//   - HeaderDeadline (conn.go): net/http sets the deadline for the first header before its first read, and not after it.
//   - Refusals (conn.go): net/http sends each refusal in one Write, with a fixed header, and calls no handler.
//   - SlowHeader (conn.go): if the deadline passes within a line of the header, net/http calls the header malformed.
//   - BackgroundRead (conn.go, disconnect.go): while a handler runs, net/http reads one byte. After the answer, it ends that
//     read with a deadline.
//   - EndOfData (conn.go, disconnect.go): if that read returns io.EOF, net/http cancels the request.
//   - Writes (disconnect.go): each answer begins a Write, with "HTTP/1.". A 100 Continue has a Write of its own.
//   - States (listener.go): a connection is new until its first bytes arrive. It is idle from the last Write of an answer
//     until the next request. net/http reports its end once.
//   - Hijack (disconnect.go): a flushed header announces chunks in HTTP/1.1, and not in HTTP/1.0. After Hijack, net/http
//     writes nothing.
//   - UnreadBody (body.go): net/http reads the rest of a body before it sends the header, without a deadline. With
//     "Connection: close", it sends the header first, and the handler can still read the body.
package httpconn
