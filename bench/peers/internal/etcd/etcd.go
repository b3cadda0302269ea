// Package etcd runs and measures three members of etcd.
package etcd

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/bench/peers/internal/process"
	"github.com/kringdb/kring/bench/peers/internal/target"
	"github.com/kringdb/kring/proto/kverr"
)

const (
	memberCount = 3
	quotaBytes  = "8589934592" // 8 GiB, the largest quota that etcd recommends: a long run must not reach it
)

// Open starts three members, and returns once they have a leader.
func Open(ctx context.Context, s experiment.Setup) (running *experiment.Running, err error) {
	addresses, err := process.FreeAddresses(2 * memberCount)
	if err != nil {
		return nil, err
	}
	g := &process.Group{Dir: s.Dir}
	defer func() {
		if err != nil {
			err = errors.Join(err, g.Close())
		}
	}()
	var initial, endpoints []string
	for i := range memberCount {
		initial = append(initial, fmt.Sprintf("e%d=http://%s", i+1, addresses[memberCount+i]))
		endpoints = append(endpoints, "http://"+addresses[i])
	}
	for i := range memberCount {
		name, peer := fmt.Sprintf("e%d", i+1), "http://"+addresses[memberCount+i]
		err := g.Start(name, filepath.Join(s.Binaries, "etcd"), nil,
			"--name", name, "--data-dir", filepath.Join(s.Dir, name), "--log-level", "warn", "--quota-backend-bytes", quotaBytes,
			"--listen-client-urls", endpoints[i], "--advertise-client-urls", endpoints[i],
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", strings.Join(initial, ","), "--initial-cluster-token", filepath.Base(s.Dir))
		if err != nil {
			return nil, err
		}
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	leader, version, err := awaitLeader(ctx, g, client)
	if err != nil {
		return nil, errors.Join(err, client.Close())
	}
	running = &experiment.Running{
		Target: &store{client: client, endpoints: endpoints}, Processes: g.Processes(), Close: g.Close,
		Connect: func(context.Context) (experiment.WatchClient, error) {
			c, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
			if err != nil {
				return nil, err
			}
			return &store{client: c}, nil
		},
		Info: experiment.Info{
			Title: "etcd", Version: version, Servers: "3 members",
			Client: "clientv3, one for all callers, with all members as endpoints",
			Guarantee: experiment.Guarantee{
				Copies: memberCount, Acknowledged: 2, Synced: 2, Sync: "a majority's logs before the answer", Reads: experiment.Linearizable,
			},
		},
	}
	if s.System == experiment.EtcdREST {
		overHTTP, err := target.NewHTTP(s.System, leader)
		running.Target, running.Connect, running.Info.Client = httpStore{overHTTP}, nil, target.HTTPClient
		return running, errors.Join(err, client.Close())
	}
	return running, nil
}

// awaitLeader returns the endpoint of the leader once every member knows one.
func awaitLeader(ctx context.Context, g *process.Group, client *clientv3.Client) (leader, version string, err error) {
	err = g.AwaitReady(ctx, "etcd has no leader", func(ctx context.Context) error {
		for _, e := range client.Endpoints() {
			status, err := client.Status(ctx, e)
			if err != nil {
				return err
			}
			if status.Leader == 0 {
				return errors.New("a member knows no leader")
			}
			version = status.Version
			if status.Leader == status.Header.MemberId {
				leader = e
			}
		}
		return nil
	})
	return leader, version, err
}

type store struct {
	target.GetPutOnly
	client    *clientv3.Client
	endpoints []string
}

// Describe implements bench.Target.
func (s *store) Describe() bench.Description {
	return bench.Description{Name: experiment.Etcd, Endpoints: s.endpoints}
}

// Get implements bench.Target. It is linearizable, which is the default of etcd.
func (s *store) Get(ctx context.Context, key, _ []byte) (bench.Read, error) {
	ctx, cancel := context.WithTimeout(ctx, target.Timeout)
	defer cancel()
	r, err := s.client.Get(ctx, string(key))
	if err != nil {
		return bench.Read{}, target.ReadError(err)
	}
	if len(r.Kvs) == 0 {
		return bench.Read{}, kverr.New(kverr.NotFound, "")
	}
	return bench.Read{Value: r.Kvs[0].Value, Version: uint64(r.Kvs[0].ModRevision)}, nil
}

// Put implements bench.Target.
func (s *store) Put(ctx context.Context, key, value []byte) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, target.Timeout)
	defer cancel()
	r, err := s.client.Put(ctx, string(key), string(value))
	if err != nil {
		return 0, target.WriteError(err)
	}
	return uint64(r.Header.Revision), nil
}

// PutAll implements bench.Transactor.
func (s *store) PutAll(ctx context.Context, keys, values [][]byte) error {
	ctx, cancel := context.WithTimeout(ctx, target.Timeout)
	defer cancel()
	_, err := s.client.Txn(ctx).Then(putOps(keys, values)...).Commit()
	return target.WriteError(err)
}

// Transfer implements bench.Transactor. A write that conflicts returns the current values, so a retry needs no further read.
func (s *store) Transfer(ctx context.Context, keys, values [][]byte, check func(key, value []byte) error) error {
	ctx, cancel := context.WithTimeout(ctx, target.Timeout)
	defer cancel()
	gets := make([]clientv3.Op, len(keys))
	for i, key := range keys {
		gets[i] = clientv3.OpGet(string(key))
	}
	r, err := s.client.Txn(ctx).Then(gets...).Commit()
	if err != nil {
		return target.ReadError(err)
	}
	for {
		unchanged := make([]clientv3.Cmp, len(keys))
		for i, key := range keys {
			found := r.Responses[i].GetResponseRange().Kvs
			if len(found) == 0 {
				return kverr.New(kverr.NotFound, "")
			}
			if err := check(key, found[0].Value); err != nil {
				return err
			}
			unchanged[i] = clientv3.Compare(clientv3.ModRevision(string(key)), "=", found[0].ModRevision)
		}
		r, err = s.client.Txn(ctx).If(unchanged...).Then(putOps(keys, values)...).Else(gets...).Commit()
		if err != nil || r.Succeeded {
			return target.WriteError(err)
		}
	}
}

func putOps(keys, values [][]byte) []clientv3.Op {
	ops := make([]clientv3.Op, len(keys))
	for i, key := range keys {
		ops[i] = clientv3.OpPut(string(key), string(values[i]))
	}
	return ops
}

// List implements bench.Lister, with one range request.
func (s *store) List(ctx context.Context, l bench.Listing, visit func(key, value []byte) error) error {
	ctx, cancel := context.WithTimeout(ctx, target.Timeout)
	defer cancel()
	from, options := l.Start, []clientv3.OpOption{clientv3.WithRange(string(l.End)), clientv3.WithLimit(int64(l.Limit))}
	if l.Prefix != nil {
		from, options[0] = l.Prefix, clientv3.WithPrefix()
	}
	if !l.Values {
		options = append(options, clientv3.WithKeysOnly())
	}
	r, err := s.client.Get(ctx, string(from), options...)
	if err != nil {
		return target.ReadError(err)
	}
	for _, found := range r.Kvs {
		if err := visit(found.Key, found.Value); err != nil {
			return err
		}
	}
	return nil
}

// Watch implements experiment.WatchClient.
func (s *store) Watch(ctx context.Context, prefix string, ready func(), written func(key, value []byte)) error {
	for answer := range s.client.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify()) {
		if err := answer.Err(); err != nil {
			return err
		}
		if answer.Created {
			ready()
		}
		for _, event := range answer.Events {
			written(event.Kv.Key, event.Kv.Value)
		}
	}
	return ctx.Err()
}

// Close implements bench.Target.
func (s *store) Close() error { return s.client.Close() }
