// Package consul runs and measures three servers of Consul.
package consul

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/bench/peers/internal/process"
	"github.com/kringdb/kring/bench/peers/internal/target"
	"github.com/kringdb/kring/internal/freeport"
	"github.com/kringdb/kring/proto/kverr"
)

// Binary is the name of the server in PATH.
const Binary = "consul"

const serverCount = 3

// settings are those of one server. The multiplier is the one that Consul recommends for production. Each server has a
// loopback address of its own, because newer releases open further ports whose settings older ones refuse.
const settings = `server = true, bootstrap_expect = %d, node_name = %q, data_dir = %q, log_level = "warn",
bind_addr = %[4]q, client_addr = %[4]q, retry_join = ["127.0.0.1:%[5]d"], disable_update_check = true,
performance { raft_multiplier = 1 }
ports { serf_lan = %[5]d, server = %[6]d, http = %[7]d, serf_wan = -1, dns = -1 }`

// Open starts three servers, and returns once their leader answers.
func Open(ctx context.Context, s experiment.Setup) (running *experiment.Running, err error) {
	ports, err := freeport.Find(3)
	if err != nil {
		return nil, err
	}
	g := &process.Group{Dir: s.Dir}
	defer func() {
		if err != nil {
			err = errors.Join(err, g.Close())
		}
	}()
	var urls []string
	for i := range serverCount {
		name, ip := fmt.Sprintf("s%d", i+1), fmt.Sprintf("127.0.0.%d", i+1)
		text := fmt.Sprintf(settings, serverCount, name, filepath.Join(s.Dir, name), ip, ports[0], ports[1], ports[2])
		if err := g.Start(name, Binary, nil, "agent", "-hcl", text); err != nil {
			return nil, err
		}
		urls = append(urls, fmt.Sprintf("http://%s:%d", ip, ports[2]))
	}
	var leader, version string
	err = g.AwaitReady(ctx, "Consul has no leader", func(ctx context.Context) (err error) {
		leader, version, err = findLeader(ctx, urls)
		return err
	})
	if err != nil {
		return nil, err
	}
	client, err := target.NewHTTP(experiment.Consul, leader)
	return &experiment.Running{
		Target: store{client}, Processes: g.Processes(), Close: g.Close,
		Info: experiment.Info{
			Title: "Consul", Version: version, Servers: "3 servers, raft_multiplier 1",
			Client: target.HTTPClient + "; reads with ?consistent",
			Guarantee: experiment.Guarantee{
				Copies: serverCount, Acknowledged: 2, Synced: 2, Sync: "a majority's logs before the answer",
				Reads: experiment.Linearizable,
			},
		},
	}, err
}

// findLeader fails unless every server has the log, and one leads.
func findLeader(ctx context.Context, urls []string) (leader, version string, _ error) {
	for _, address := range urls {
		client, err := target.NewHTTP(experiment.Consul, address)
		if err != nil {
			return "", "", err
		}
		var self struct {
			Config struct{ Version string }
			Stats  struct {
				Raft map[string]string `json:"raft"`
			}
		}
		_, err = client.Call(ctx, bench.Request{Method: http.MethodGet, Path: "/v1/agent/self"}, nil, &self)
		if err := errors.Join(err, client.Close()); err != nil {
			return "", "", err
		}
		if self.Stats.Raft["commit_index"] == "0" {
			return "", "", fmt.Errorf("%s has no log yet", address)
		}
		if self.Stats.Raft["state"] == "Leader" {
			leader, version = address, self.Config.Version
		}
	}
	if leader == "" {
		return "", "", errors.New("no server leads")
	}
	return leader, version, nil
}

type store struct{ *target.HTTP }

// keyValue is a key in an answer, or an operation of a transaction.
type keyValue struct {
	Verb        string `json:",omitempty"`
	Key         string
	Value       []byte `json:",omitempty"`
	Index       uint64 `json:",omitzero"`
	ModifyIndex uint64 `json:",omitzero"`
}

type operation struct{ KV keyValue }

func keyRequest(method string, key []byte, query string) bench.Request {
	return bench.Request{Method: method, Path: "/v1/kv/" + url.PathEscape(string(key)), Query: query}
}

// Get implements bench.Target. The value comes without JSON, as Kring's does.
func (s store) Get(ctx context.Context, key, _ []byte) (bench.Read, error) {
	a, err := s.Send(ctx, keyRequest(http.MethodGet, key, "consistent&raw"))
	if a.Status == http.StatusNotFound {
		return bench.Read{}, kverr.New(kverr.NotFound, "")
	}
	return bench.Read{Value: a.Body}, target.ReadError(err)
}

// Put implements bench.Target.
func (s store) Put(ctx context.Context, key, value []byte) (uint64, error) {
	r := keyRequest(http.MethodPut, key, "")
	r.Body = value
	_, err := s.Send(ctx, r)
	return 0, target.WriteError(err)
}

// List implements bench.Lister for a prefix. Consul has no ranges.
func (s store) List(ctx context.Context, l bench.Listing, visit func(key, value []byte) error) error {
	if l.Prefix == nil {
		return kverr.New(kverr.BadRequest, "Consul lists only prefixes")
	}
	var found []keyValue
	status, err := s.Call(ctx, keyRequest(http.MethodGet, l.Prefix, "consistent&recurse"), nil, &found)
	if err != nil && status != http.StatusNotFound {
		return target.ReadError(err)
	}
	for _, kv := range found {
		if err := visit([]byte(kv.Key), kv.Value); err != nil {
			return err
		}
	}
	return nil
}

// transact returns conflict if a key is absent or has another index.
func (s store) transact(ctx context.Context, ops []operation) (results []operation, conflict bool, _ error) {
	var answer struct{ Results []operation }
	request := bench.Request{Method: http.MethodPut, Path: "/v1/txn", Query: "consistent"}
	status, err := s.Call(ctx, request, ops, &answer)
	return answer.Results, status == http.StatusConflict, err
}

func operations(verb string, keys, values [][]byte) []operation {
	ops := make([]operation, len(keys))
	for i, key := range keys {
		ops[i].KV = keyValue{Verb: verb, Key: string(key)}
		if values != nil {
			ops[i].KV.Value = values[i]
		}
	}
	return ops
}

// PutAll implements bench.Transactor.
func (s store) PutAll(ctx context.Context, keys, values [][]byte) error {
	_, _, err := s.transact(ctx, operations("set", keys, values))
	return target.WriteError(err)
}

// Transfer implements bench.Transactor.
func (s store) Transfer(ctx context.Context, keys, values [][]byte, check func(key, value []byte) error) error {
	ctx, cancel := context.WithTimeout(ctx, target.Timeout)
	defer cancel()
	for {
		read, absent, err := s.transact(ctx, operations("get", keys, nil))
		if absent || err == nil && len(read) != len(keys) {
			return kverr.New(kverr.NotFound, "")
		} else if err != nil {
			return target.ReadError(err)
		}
		writes := operations("cas", keys, values)
		for i, key := range keys {
			if err := check(key, read[i].KV.Value); err != nil {
				return err
			}
			writes[i].KV.Index = read[i].KV.ModifyIndex
		}
		if _, conflict, err := s.transact(ctx, writes); !conflict {
			return target.WriteError(err)
		}
	}
}
