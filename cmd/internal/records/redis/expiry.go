package redis

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kringdb/kring/cmd/internal/records/collection"
)

// maxTTL is that of Kring. Redis accepts times that JSON cannot express.
const maxTTL = 100 * 365 * 24 * time.Hour

// Answers to the commands for expiries.
const (
	ttlNone       = -1
	ttlKeyMissing = -2
)

// clockTolerance is how far the clocks of the source and of Kring may be apart. It is below the tolerance of a comparison.
const clockTolerance = time.Second

// clusterNow returns the time on Kring's clock.
func (s *Source) clusterNow() time.Time { return time.Now().Add(s.ClusterClockOffset) }

// trustsExpiries reports whether a server tells the times of its expiries, and has the same clock as Kring. From any other server, a
// key keeps its remaining time, which is less exact.
func (s *Source) trustsExpiries(ctx context.Context, c *conn, address string) (bool, error) {
	if known, err := c.supportsCommand(ctx, "pexpiretime"); !known {
		return false, err
	}
	asked := s.clusterNow()
	server, err := c.info(ctx, "server") // TIME would need a further right
	if err != nil {
		return false, err
	}
	micros, err := strconv.ParseInt(server["server_time_usec"], 10, 64)
	if err != nil {
		return false, nil //nolint:nilerr // the server does not tell its time
	}
	late, early := asked.Sub(time.UnixMicro(micros)), time.UnixMicro(micros).Sub(s.clusterNow())
	apart := max(late, early)
	if apart > clockTolerance && !s.sentNotices[address] {
		s.sentNotices[address] = true
		s.Notice(fmt.Sprintf("the clock of %s is %s %s the cluster's: its keys keep their remaining times",
			address, apart.Round(time.Second), map[bool]string{true: "behind", false: "ahead of"}[late > early]))
	}
	return apart <= clockTolerance, nil
}

func (s *scan) expiryCommand(name string) *redis.Cmd {
	if s.primary.absoluteExpiries {
		return command("pexpiretime", name)
	}
	return command("pttl", name)
}

// parseExpiry returns the time in an answer to expiryCommand, which was sent at asked.
func (s *scan) parseExpiry(answer *redis.Cmd, asked time.Time) (time.Time, error) {
	millis, err := answer.Int64()
	switch {
	case err != nil, millis == ttlNone:
		return time.Time{}, err
	case millis == ttlKeyMissing:
		return time.Time{}, errKeyGone
	case s.primary.absoluteExpiries:
		millis -= asked.UnixMilli()
	}
	if millis > maxTTL.Milliseconds() {
		s.notifyOnce("some keys expire in more than 100 years: in Kring, they expire in 100 years")
	}
	return time.UnixMilli(asked.UnixMilli() + min(millis, maxTTL.Milliseconds())), nil
}

const errFieldTTL = unfitError("a field of the hash has a TTL, and Kring has TTLs only for whole keys")

// checkFieldTTLs returns an error for each hash in whose texts a field has a TTL, or no longer exists.
func (s *scan) checkFieldTTLs(ctx context.Context, keys []key, texts [][]string) ([]error, error) {
	var commands []*redis.Cmd
	var asked []int
	for i, k := range keys {
		if s.primary.hasFieldTTLs && k.kind == collection.Hash && len(texts[i]) > 0 {
			args := []any{"hpttl", k.name, "fields", len(texts[i]) / 2}
			for pair := range slices.Chunk(texts[i], 2) {
				args = append(args, pair[0])
			}
			commands, asked = append(commands, command(args...)), append(asked, i)
		}
	}
	if err := s.pipeline(ctx, commands...); err != nil {
		return nil, err
	}
	outcomes := make([]error, len(keys))
	for j, i := range asked {
		switch ttls, err := commands[j].Int64Slice(); {
		case err != nil:
			outcomes[i] = err
		case slices.ContainsFunc(ttls, func(ttl int64) bool { return ttl >= 0 }):
			outcomes[i] = errFieldTTL
		case slices.Contains(ttls, ttlKeyMissing): // it may have had a TTL
			outcomes[i] = errKeyChanged
		}
	}
	return outcomes, nil
}
