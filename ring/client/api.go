package client

import (
	"log/slog"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/ring"
)

// Config says how to reach a cluster. The zero value of every field but Seeds is usable.
type Config struct {
	// Seeds returns addresses at which the client finds the cluster. Required. A seed is a coordinator's gRPC address,
	// "HOST:PORT" with an IP address or a DNS name, or a gateway's URL, "http://HOST:PORT". A gateway names all
	// coordinators. One seed that answers is enough. The client calls Seeds whenever it looks for a coordinator, so the
	// list may change.
	Seeds func() []string
	// ClusterID is the only cluster that the client accepts. Empty: the first one that answers.
	ClusterID string
	// DialOptions are added to every connection. They override Security.
	DialOptions []grpc.DialOption
	Security    Security
	Logger      *slog.Logger // nil: slog.Default
	// MaxInFlight bounds the requests that wait for one node, and MaxInFlightBytes their keys and values. Above either
	// bound, calls fail with kverr.Busy at once. Defaults: 16384 and 64 MiB.
	MaxInFlight      int
	MaxInFlightBytes int
	// MaxWaiting bounds the requests that the client retries because a node refused them or was unreachable. Requests
	// to one node get at most half of it. Above the bound, a refused call fails at once, with the node's error and
	// RetryAfter. So an unreachable node cannot take up all of the caller's own request slots. Default 2048.
	MaxWaiting int
	// Timeout applies to calls whose context has no deadline. Default 5 s.
	Timeout time.Duration
	// LargeValue is the size in bytes from which values use a separate stream. Default 64 KiB.
	LargeValue int

	// Zone is where this client runs, as the nodes' --zone names it. Get and Head then ask an in-sync copy in that zone. It
	// answers only if it can prove that its value is current, and otherwise the primary does. So no guarantee changes.
	// Empty: all reads go to the primary.
	Zone string
	// Beside names the node whose zone this client shares. Once the partition map has that node, its zone there replaces Zone.
	Beside ring.NodeID
}

// StaticSeeds returns a Config.Seeds function for addresses that do not change.
func StaticSeeds(addresses ...string) func() []string {
	return func() []string { return addresses }
}

// Attributes are stored with a value and returned with it.
type Attributes struct {
	ContentType     string
	ContentEncoding string
	Metadata        map[string]string // names in lower case
	Expires         time.Time         // zero: never
}

// Result says which node answered a call, and for which version of the key.
type Result struct {
	Version   uint64 // version of the key; for Delete the version of the deletion, 0 if nothing was logged
	Existed   bool   // mutations with WantExisted: the key existed before
	Partition ring.PartitionID
	Epoch     ring.Epoch
	Node      ring.NodeID // the node that answered
	Attempts  int
	Replayed  bool // mutations with IdempotencyKey: this is the result of an earlier call
}

// Value is the result of Get and Head.
type Value struct {
	Result
	Value      []byte // nil for Head
	Size       uint64 // length of the value
	Attributes Attributes
	TTL        time.Duration // time left until the value expires, by the cluster's clock; 0: it never expires
}

// Condition must hold for a mutation to be applied. The zero value always holds. If several fields are set, all must
// hold.
type Condition struct {
	IfVersions    []uint64 // the key exists at one of these versions
	IfExists      bool
	IfAbsent      bool
	IfNotVersions []uint64 // the key is absent, or at none of these
	// AbsentSince means that the key is absent, and has not existed since the read that returned this Absence. The
	// condition can also fail for a key that has stayed absent: after a change of the partition's primary, or
	// occasionally after the deletion of another key.
	AbsentSince Absence
	// Guards come from reads of the key's partition: the keys of each have stayed absent. See Guarded.
	Guards []Guard
}

// Absence is a moment at which Atomic found a key absent. It has a meaning only for that key. The zero value is no moment.
type Absence uint64

// IsZero reports whether c always holds.
func (c *Condition) IsZero() bool {
	return len(c.IfVersions) == 0 && !c.IfExists && !c.IfAbsent && len(c.IfNotVersions) == 0 && c.AbsentSince == 0 && len(c.Guards) == 0
}

// Option changes one call.
type Option func(*options)

type options struct {
	condition            Condition
	attributes           Attributes
	wantExisted          bool
	unary                bool
	ttl, ttlIfNew        time.Duration
	expiresAt            time.Time
	hasExpiresAt         bool // ExpiresAt was given, even the zero time
	noDefaultTTL         bool
	renewal              bool
	idempotencyKey       string
	idempotencyHash      []byte
	hasIdempotencyKey    bool // IdempotencyKey was given, even an empty one
	reservation          Reservation
	extraReservationTime time.Duration
	guarded              bool
}

// If makes a mutation conditional. If c does not hold, the call fails with kverr.PreconditionFailed and the current
// version.
func If(c Condition) Option { return func(o *options) { o.condition = c } }

// IfVersion makes a mutation conditional on the key's version; 0 means that the key must be absent.
func IfVersion(v uint64) Option {
	if v == 0 {
		return If(Condition{IfAbsent: true})
	}
	return If(Condition{IfVersions: []uint64{v}})
}

// IfUnchanged makes a mutation conditional on the state that an OpGet of Atomic has returned. The key must have the same
// version, or must have stayed absent.
func IfUnchanged(read *OpResult) Option {
	if read.Absence != 0 {
		return If(Condition{AbsentSince: read.Absence})
	}
	return IfVersion(read.Version)
}

// WithAttributes stores a with the value.
func WithAttributes(a Attributes) Option { return func(o *options) { o.attributes = a } }

// TTL makes a value that Put writes expire after d, by the primary's clock. After that, the key is absent. d is rounded
// up to a millisecond and must not be negative; 0 sets no TTL. TTL overrides Attributes.Expires. Incr ignores it.
func TTL(d time.Duration) Option { return func(o *options) { o.ttl = d } }

// ExpiresAt replaces a TTL with a time on the cluster's clock: for Put, for Touch and GetAndTouch with a ttl of 0, and
// for a key that Incr creates. With a time in the past, the key is absent at once. The zero time is refused.
func ExpiresAt(t time.Time) Option { return func(o *options) { o.expiresAt, o.hasExpiresAt = t, true } }

// NoDefaultTTL exempts a Put or an Incr from the default TTL of its key's prefix, which an operator may have set.
func NoDefaultTTL() Option { return func(o *options) { o.noDefaultTTL = true } }

// Renewal declares that an OpPut of Atomic changes only the TTL, so that watches with SkipRenewals leave it out. The
// nodes do not compare the values: put the one that you have read, with IfVersion. Outside Atomic, it has no effect.
func Renewal() Option { return func(o *options) { o.renewal = true } }

// TTLIfNew is TTL for a key that Incr creates.
func TTLIfNew(d time.Duration) Option { return func(o *options) { o.ttlIfNew = d } }

// IdempotencyKey is Once with a hash from the caller. It is for callers that know better than the client which calls
// are equal. For example, the gateway hashes the HTTP request. hash has 8 to 32 bytes; if it is nil, the client hashes
// the call.
//
// A call with the same key and another hash fails with kverr.IdempotencyMismatch. While the first call is still in
// progress, a repeat fails with kverr.Conflict.
func IdempotencyKey(key string, hash []byte) Option {
	return func(o *options) { o.idempotencyKey, o.idempotencyHash, o.hasIdempotencyKey = key, hash, true }
}

// WantExisted requests Result.Existed, which costs the node a read.
func WantExisted() Option { return func(o *options) { o.wantExisted = true } }

// Unary sends the request in its own gRPC call instead of the batch stream, to measure the benefit of batching.
func Unary() Option { return func(o *options) { o.unary = true } }

// Location says where a key is stored, according to the client's partition map.
type Location = ring.Location

// Stats holds counters since Open, and current values, for metrics.
type Stats struct {
	Requests       uint64 // finished calls of Get, Head, Put, Delete, Incr, Touch
	Attempts       uint64 // sent to nodes
	Withdrawn      uint64 // the part of Attempts: withdrawn because the partition map named another primary
	MasterRequests uint64 // requests for which the client asked the coordinators for the primary
	TableVersion   uint64
	TableUpdates   uint64
	WatchConnected bool
	InFlight       int
	Waiting        int    // the part of InFlight: being retried, at most Config.MaxWaiting
	WaitRefused    uint64 // calls that failed at once because too many were waiting
	Frames         uint64 // batch frames sent

	// The limits on the bytes of large values in flight to and from the nodes. They follow the bandwidth.
	SendWindow, ReceiveWindow int

	Zone      string    // Config.Zone, or that of Config.Beside
	ZoneReads ZoneReads // all 0 without a zone
}
