package redis

import (
	"context"
	"fmt"
	"sync"

	"github.com/redis/rueidis"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/bench/peers/internal/target"
	"github.com/kringdb/kring/proto/kverr"
)

// blockingPoolSize is the number of connections to each server for requests that cannot share one. It must be at least
// the number of callers.
const blockingPoolSize = 512

type store struct {
	target.GetPutOnly
	client         rueidis.Client
	servers        []string
	waitForReplica bool // writes wait for a replica

	primariesOnce  sync.Once // sets the fields below
	primaryClients []rueidis.Client
	primariesErr   error
}

func newStore(servers []string, safe bool) (*store, error) {
	client, err := rueidis.NewClient(rueidis.ClientOption{
		InitAddress: servers, ShuffleInit: true, DisableCache: true, BlockingPoolSize: blockingPoolSize, ConnWriteTimeout: target.Timeout,
		PipelineMultiplex: 1, // two connections to each server, as servers.go says
	})
	if err != nil {
		return nil, fmt.Errorf("open the client: %w", err)
	}
	return &store{client: client, servers: servers, waitForReplica: safe}, nil
}

// Describe implements bench.Target.
func (s *store) Describe() bench.Description {
	name := experiment.RedisDefaults
	if s.waitForReplica {
		name = experiment.Redis
	}
	return bench.Description{Name: name, Endpoints: s.servers}
}

// Get implements bench.Target. The primary of the key answers.
func (s *store) Get(ctx context.Context, key, _ []byte) (bench.Read, error) {
	value, err := s.client.Do(ctx, s.client.B().Get().Key(string(key)).Build()).AsBytes()
	switch {
	case rueidis.IsRedisNil(err):
		return bench.Read{}, kverr.New(kverr.NotFound, "")
	case err != nil:
		return bench.Read{}, target.ReadError(err)
	}
	return bench.Read{Value: value}, nil
}

// Put implements bench.Target.
func (s *store) Put(ctx context.Context, key, value []byte) (uint64, error) {
	if !s.waitForReplica {
		return 0, target.WriteError(s.client.Do(ctx, s.client.B().Set().Key(string(key)).Value(rueidis.BinaryString(value)).Build()).Error())
	}
	// WAIT covers only the writes of its own connection, and blocks that connection. So no other caller may share it.
	return 0, s.client.Dedicated(func(c rueidis.DedicatedClient) error {
		replies := c.DoMulti(ctx,
			c.B().Set().Key(string(key)).Value(rueidis.BinaryString(value)).Build(),
			c.B().Wait().Numreplicas(1).Timeout(target.Timeout.Milliseconds()).Build())
		for _, r := range replies {
			if err := r.Error(); err != nil {
				return target.WriteError(err)
			}
		}
		if n, err := replies[1].AsInt64(); err != nil || n < 1 {
			return kverr.Newf(kverr.OutcomeUnknown, "%d replicas have it: %v", n, err)
		}
		return nil
	})
}

// scanCount is the COUNT of a SCAN that lists all keys.
const scanCount = 1000

// Scan implements bench.Scanner with SCAN, which returns keys in no order, and some perhaps twice. from has no effect.
func (s *store) Scan(ctx context.Context, _ []byte, limit int) (keys int, err error) {
	primaries, err := s.primaries(ctx)
	if err != nil {
		return 0, target.ReadError(err)
	}
	count := int64(scanCount)
	if limit > 0 {
		count = int64(limit)
	}
	for _, p := range primaries {
		for cursor := uint64(0); ; {
			entry, err := p.Do(ctx, p.B().Scan().Cursor(cursor).Count(count).Build()).AsScanEntry()
			if err != nil {
				return keys, target.ReadError(err)
			}
			keys, cursor = keys+len(entry.Elements), entry.Cursor
			if limit > 0 && keys >= limit {
				return keys, nil
			}
			if cursor == 0 {
				break
			}
		}
	}
	return keys, nil
}

// primaries returns a client for each primary. Replicas hold the same keys.
func (s *store) primaries(ctx context.Context) ([]rueidis.Client, error) {
	s.primariesOnce.Do(func() {
		for _, node := range s.client.Nodes() {
			role, err := node.Do(ctx, node.B().Role().Build()).ToArray()
			if err != nil {
				s.primariesErr = err
				return
			}
			if name, err := role[0].ToString(); err == nil && name == "master" {
				s.primaryClients = append(s.primaryClients, node)
			}
		}
	})
	return s.primaryClients, s.primariesErr
}

// Close implements bench.Target.
func (s *store) Close() error {
	s.client.Close()
	return nil
}
