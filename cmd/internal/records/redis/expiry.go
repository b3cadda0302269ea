package redis

import (
	"context"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kringdb/kring/cmd/internal/records/collection"
)

// longestTTL is that of Kring. Redis accepts times that JSON cannot express.
const longestTTL = 100 * 365 * 24 * time.Hour

// Answers to the commands for expiries.
const (
	never  = -1
	absent = -2
)

func (s *scan) askExpiry(name string) *redis.Cmd {
	if s.primary.expiryAt {
		return command("pexpiretime", name)
	}
	return command("pttl", name)
}

// expiry returns the time in an answer to askExpiry, which was sent at asked.
func (s *scan) expiry(answer *redis.Cmd, asked time.Time) (time.Time, error) {
	millis, err := answer.Int64()
	switch {
	case err != nil, millis == never:
		return time.Time{}, err
	case millis == absent:
		return time.Time{}, errGone
	case s.primary.expiryAt:
		millis -= asked.UnixMilli()
	}
	if millis > longestTTL.Milliseconds() {
		s.sayOnce("some keys expire in more than 100 years: in Kring, they expire in 100 years")
	}
	return time.UnixMilli(asked.UnixMilli() + min(millis, longestTTL.Milliseconds())), nil
}

const errFieldTTL = unfit("a field of the hash has a TTL, and Kring has TTLs only for whole keys")

// expiringFields reports for each key whether it is a hash, and one of the fields in its texts has a TTL.
func (s *scan) expiringFields(ctx context.Context, keys []key, texts [][]string) ([]bool, error) {
	var commands []*redis.Cmd
	var asked []int
	for i, k := range keys {
		if s.primary.fieldTTLs && k.kind == collection.Hash && len(texts[i]) > 0 {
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
	expiring := make([]bool, len(keys))
	for j, i := range asked {
		ttls, err := commands[j].Int64Slice()
		if err != nil && !retyped(err) {
			return nil, err
		}
		expiring[i] = slices.ContainsFunc(ttls, func(ttl int64) bool { return ttl >= 0 })
	}
	return expiring, nil
}
