package bench

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"time"

	"github.com/kringdb/kring/internal/redact"
	"github.com/kringdb/kring/proto/kverr"
)

// redisTarget sends each operation as one Redis command. It uses the connections of REST, because a client library would
// repeat commands, and would not say whether a failed one was sent.
type redisTarget struct {
	config RESTConfig
	gatewaySet
	rest *REST // the source of events; nil until Events has found it
}

// NewRedis returns the Target that speaks Redis's protocol. The addresses are redis://HOST:PORT, or with rediss for TLS. The
// token is sent with AUTH. Keys have no versions there, so CompareAndSwap can only create a key.
func NewRedis(c RESTConfig) (Target, error) {
	c.Connections, c.Timeout = cmp.Or(c.Connections, defaultConnections), cmp.Or(c.Timeout, defaultRESTTimeout)
	c.MaxValueBytes = cmp.Or(c.MaxValueBytes, defaultMaxBody)
	if len(c.Addresses) == 0 || c.Connections < 0 || c.Timeout < 0 || c.MaxValueBytes < 0 {
		return nil, errors.New("give at least one address, and positive connections, timeout and value size")
	}
	t := &redisTarget{config: c}
	t.probe, t.probesAlways = t.probeInfo, true
	for _, a := range c.Addresses {
		u, err := url.Parse(a)
		if err != nil || u.Scheme != "redis" && u.Scheme != "rediss" || u.Hostname() == "" || u.Port() == "" ||
			redact.Address(a) != u.Scheme+"://"+u.Host {
			return nil, fmt.Errorf("address %q: write that of Redis's port as redis://HOST:PORT, "+
				"or rediss://HOST:PORT for TLS", redact.InvalidAddress(a))
		}
		if u.Scheme == "rediss" {
			u.Scheme = "https"
		}
		t.add(u, c)
	}
	return t, nil
}

func (t *redisTarget) Describe() Description {
	return Description{Name: "redis", Endpoints: redact.Addresses(t.config.Addresses)}
}

func (t *redisTarget) Close() error {
	t.close()
	if t.rest != nil {
		t.rest.close()
	}
	return nil
}

func (t *redisTarget) Get(ctx context.Context, key, buffer []byte) (Read, error) {
	r, err := t.do(ctx, false, buffer, []byte("GET"), key)
	if err == nil && r.isNull {
		err = kverr.New(kverr.NotFound, "")
	}
	return Read{Value: r.text}, err
}

func (t *redisTarget) Put(ctx context.Context, key, value []byte) (uint64, error) {
	_, err := t.do(ctx, true, nil, []byte("SET"), key, value)
	return 0, err
}

func (t *redisTarget) putWithTTL(ctx context.Context, key, value []byte, ttl time.Duration) (uint64, error) {
	millis := strconv.AppendInt(nil, ttl.Milliseconds(), 10)
	_, err := t.do(ctx, true, nil, []byte("SET"), key, value, []byte("PX"), millis)
	return 0, err
}

// RedisSupports reports whether the target of NewRedis has this kind of operation.
func RedisSupports(k Kind) bool {
	return !k.hasSeveralKeys() && k != OpScan && k != OpList && k != OpCAS
}

func (t *redisTarget) Delete(ctx context.Context, key []byte) (uint64, error) {
	_, err := t.do(ctx, true, nil, []byte("DEL"), key)
	return 0, err
}

func (t *redisTarget) CompareAndSwap(ctx context.Context, key, value []byte, version uint64) (uint64, error) {
	if version != 0 {
		return 0, kverr.New(kverr.BadRequest, "keys have no versions in Redis's protocol")
	}
	r, err := t.do(ctx, true, nil, []byte("SET"), key, value, []byte("NX"))
	if err == nil && r.isNull {
		err = kverr.New(kverr.PreconditionFailed, "the key exists")
	}
	return 0, err
}

func (t *redisTarget) Increment(ctx context.Context, key []byte, delta int64) (int64, uint64, error) {
	r, err := t.do(ctx, true, nil, []byte("INCRBY"), key, strconv.AppendInt(nil, delta, 10))
	if err != nil {
		return 0, 0, err
	}
	number, err := strconv.ParseInt(string(r.text), 10, 64)
	if err != nil {
		return 0, 0, kverr.Newf(kverr.Corrupt, "the answer is not a number: %v", err)
	}
	return number, 0, nil
}

// do sends one command, exactly once. The text of the reply may be in buffer.
func (t *redisTarget) do(ctx context.Context, mutates bool, buffer []byte, words ...[]byte) (r redisReply, err error) {
	err = t.send(func(p *connPool) (err error) {
		r, err = t.doAt(ctx, p, mutates, buffer, words...)
		return err
	})
	return r, err
}

func (t *redisTarget) doAt(
	ctx context.Context, p *connPool, mutates bool, buffer []byte, words ...[]byte,
) (r redisReply, err error) {
	err = p.withConn(ctx, mutates, func(c *pooledConn) (sent bool, err error) {
		if c.needsAuth && p.secret != "" {
			r, err = t.sendCommand(c, nil, []byte("AUTH"), []byte(p.secret))
			if err != nil || r.isError {
				return false, err
			}
		}
		c.needsAuth = false
		r, err = t.sendCommand(c, buffer, words...)
		return true, err
	})
	if err == nil && r.isError {
		return redisReply{}, redisError(r.text)
	}
	return r, err
}

func (t *redisTarget) sendCommand(c *pooledConn, buffer []byte, words ...[]byte) (redisReply, error) {
	// The writer keeps its first error for Flush.
	head := func(kind byte, n int) {
		_, _ = c.writer.Write(append(strconv.AppendInt(append(c.writer.AvailableBuffer(), kind), int64(n), 10), "\r\n"...))
	}
	head('*', len(words))
	for _, w := range words {
		head('$', len(w))
		_, _ = c.writer.Write(w)
		_, _ = c.writer.WriteString("\r\n")
	}
	if err := c.writer.Flush(); err != nil {
		return redisReply{}, err
	}
	return readRedisReply(c.reader, buffer, t.config.MaxValueBytes)
}

// redisReply is a string, a number, an error or a null.
type redisReply struct {
	text            []byte
	isNull, isError bool
}

var errNoRedisReply = errors.New("the answer is not one of Redis's protocol")

func readRedisReply(from *bufio.Reader, buffer []byte, most int) (redisReply, error) {
	line, err := from.ReadSlice('\n')
	if err != nil {
		return redisReply{}, err
	}
	line, ok := bytes.CutSuffix(line, []byte("\r\n"))
	if !ok || len(line) == 0 {
		return redisReply{}, errNoRedisReply
	}
	if line[0] == '+' || line[0] == ':' || line[0] == '-' {
		return redisReply{text: append(buffer[:0], line[1:]...), isError: line[0] == '-'}, nil
	}
	size, err := strconv.Atoi(string(line[1:]))
	switch {
	case line[0] != '$' || err != nil || size < -1 || size > most:
		return redisReply{}, errNoRedisReply
	case size == -1:
		return redisReply{isNull: true}, nil
	}
	text := append(buffer[:0], make([]byte, size+2)...)
	if _, err := io.ReadFull(from, text); err != nil {
		return redisReply{}, err
	}
	return redisReply{text: text[:size]}, nil
}

var redisCodes = map[string]kverr.Code{
	"UNAVAILABLE": kverr.Unavailable, "UNCERTAIN": kverr.OutcomeUnknown, "OOM": kverr.DiskFull,
	"NOAUTH": kverr.Unauthenticated, "WRONGPASS": kverr.Unauthenticated, "NOPERM": kverr.Forbidden,
}

func redisError(text []byte) error {
	word, _, _ := bytes.Cut(text, []byte(" "))
	return kverr.New(cmp.Or(redisCodes[string(word)], kverr.BadRequest), string(text))
}
