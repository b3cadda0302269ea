package redis

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
)

// minReplyLimit and replyLimitFactor bound the answers to one pipeline: the larger of this many bytes, and of so many of the largest
// values. A scan with COUNT 1 can return a whole bucket of a hash table.
const (
	minReplyLimit    = 24 << 20
	replyLimitFactor = 8
)

var (
	errReplyTooLarge = errors.New("an answer of the source is too large")
	errRestarted     = errors.New("the server has restarted")
)

// disableLibraryLog keeps the library from writing errors to standard error. It also returns them.
var disableLibraryLog = sync.OnceFunc(logging.Disable)

// conn is the connection to one database of one server. It is for one goroutine. After an error, it connects again, but only to
// the same process: the cursors of another one mean something else.
type conn struct {
	client        *redis.Client
	stopAutoClose func() bool
	runID         *string // nil until the first connection
	connectCount  int

	maxReplyBytes, receivedBytes int // bytes of the current pipeline
}

// connect returns a connection. The first command opens it.
func (s *Source) connect(ctx context.Context, address string, database int) *conn {
	disableLibraryLog()
	c := &conn{maxReplyBytes: max(minReplyLimit, replyLimitFactor*s.MaxValue)}
	c.client = redis.NewClient(&redis.Options{
		Addr: address, DB: database, Username: s.User, Password: s.Password,
		// otherwise, a user without a password would act as the default user
		AuthEmptyPassword: true,
		Protocol:          2, DisableIdentity: true, // all versions then answer in the same form
		PoolSize: 1, MaxRetries: -1, DialerRetries: 1, DialTimeout: s.Timeout, ReadTimeout: s.Timeout,
		Dialer: func(dialing context.Context, _, address string) (net.Conn, error) {
			socket, err := s.dial(dialing, address)
			if err != nil {
				return nil, err
			}
			return &limitedConn{socket, c, s.Timeout}, nil
		},
		OnConnect: c.checkRunID,
	})
	c.stopAutoClose = context.AfterFunc(ctx, func() { _ = c.client.Close() }) // ends a read that waits; only read
	return c
}

func (c *conn) close() {
	if c.stopAutoClose() {
		_ = c.client.Close() // only read
	}
}

func (s *Source) dial(ctx context.Context, address string) (net.Conn, error) {
	if !s.TLS {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	socket, err := (&tls.Dialer{Config: s.TLSConfig}).DialContext(ctx, "tcp", address)
	if _, wrongName := errors.AsType[x509.HostnameError](err); wrongName && address != s.hostPort() {
		// The nodes of a cluster often announce IP addresses, and share a certificate for the name that the user has given.
		config := s.TLSConfig.Clone()
		config.ServerName = s.Host
		return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", address)
	}
	return socket, err
}

func (c *conn) checkRunID(ctx context.Context, opened *redis.Conn) error {
	text, err := opened.Info(ctx, "server").Result()
	if err != nil {
		return err
	}
	id := parseInfo(text)["run_id"]
	if c.runID != nil && *c.runID != id {
		return errRestarted
	}
	c.runID = &id
	c.connectCount++
	return nil
}

// limitedConn fails when the answers to a pipeline exceed the limit. Only an estimate says how large they will be.
type limitedConn struct {
	net.Conn
	owner   *conn
	timeout time.Duration // It restarts when data arrives, because the library has one deadline for a whole pipeline.
}

// Read implements io.Reader.
func (l *limitedConn) Read(p []byte) (int, error) {
	const most = 1 << 20 // the library reads a whole string with one call
	if l.owner.receivedBytes > l.owner.maxReplyBytes {
		return 0, errReplyTooLarge
	}
	n, err := l.Conn.Read(p[:min(len(p), most)])
	l.owner.receivedBytes += n
	if err == nil && l.timeout > 0 {
		err = l.SetReadDeadline(time.Now().Add(l.timeout))
	}
	return n, err
}

// pipeline runs commands. It returns an error if the connection fails. The caller must check the error of each command.
func (c *conn) pipeline(ctx context.Context, commands ...*redis.Cmd) error {
	p := c.client.Pipeline()
	for _, command := range commands {
		if err := p.Process(ctx, command); err != nil {
			return err
		}
	}
	c.receivedBytes = 0
	_, err := p.Exec(ctx)
	for _, command := range commands {
		if command.Err() != nil && !isServerError(command.Err()) {
			return command.Err()
		}
	}
	if slices.ContainsFunc(commands, func(command *redis.Cmd) bool { return command.Err() != nil }) {
		return nil
	}
	return err // opening the connection has failed
}

func command(args ...any) *redis.Cmd { return redis.NewCmd(context.Background(), args...) }

// do runs one command.
func (c *conn) do(ctx context.Context, args ...any) *redis.Cmd {
	one := command(args...)
	if err := c.pipeline(ctx, one); err != nil {
		one.SetErr(err)
	}
	return one
}

// supportsCommand reports whether the server has a command that needs arguments.
func (c *conn) supportsCommand(ctx context.Context, name string) (bool, error) {
	err := c.do(ctx, name).Err()
	if err != nil && (!isServerError(err) || isTransient(err)) {
		return false, err
	}
	return !isUnknownCommand(err), nil
}

// parseInfo returns the fields of an answer to INFO.
func parseInfo(text string) info {
	fields := info{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			fields[name] = value
		}
	}
	return fields
}

// isServerError reports whether err is an answer of the server.
func isServerError(err error) bool {
	_, ok := errors.AsType[redis.Error](err)
	return ok
}

func isUnknownCommand(err error) bool {
	return isServerError(err) && strings.Contains(strings.ToLower(err.Error()), "unknown command")
}

// transientErrorPrefixes begins the refusals that end without an operator: the server is not ready, or a slot has moved.
var transientErrorPrefixes = []string{
	"LOADING ", "BUSY ", "MASTERDOWN ", "max number of clients", "CLUSTERDOWN ", "TRYAGAIN ", "MOVED ", "ASK ",
}

// isTransient reports whether another try may succeed.
func isTransient(err error) bool {
	_, network := errors.AsType[net.Error](err)
	return network || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		slices.ContainsFunc([]error{errRestarted, errSlotsMoving, errLoading, errDemoted, errReplicaBehind}, func(e error) bool { return errors.Is(err, e) }) ||
		slices.ContainsFunc(transientErrorPrefixes, func(word string) bool { return redis.HasErrorPrefix(err, word) })
}

// explainError says that an error is one of the source, and what to do.
func (s *Source) explainError(err error) error {
	_, untrusted := errors.AsType[x509.UnknownAuthorityError](err)
	if refusal, _, found := strings.Cut(err.Error(), ", with args beginning with"); found {
		err = errors.New(refusal) // A server that does not know AUTH repeats the password.
	}
	advice := ""
	switch {
	case redis.IsAuthError(err):
		advice = ": give the password in REDISCLI_AUTH, and a user as in redis://USER@HOST"
	case redis.IsPermissionError(err):
		advice = ": the user needs ~* +@read +@connection +@transaction +info +cluster|slots +cluster|nodes +function|list"
	case untrusted:
		advice = ": name the authority of its certificate with --source-ca"
	case s.everReached || isServerError(err):
	case s.TLS: // a server that misses a client certificate may only close the connection
		advice = ": check the address; for a port without TLS, write redis://; if the server wants a client certificate, give --source-cert"
	default:
		advice = ": check the address; for a port with TLS, write rediss://"
	}
	return fmt.Errorf("the source %s: %w%s", s.Address, err, advice)
}
