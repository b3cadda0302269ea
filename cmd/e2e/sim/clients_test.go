//go:build sim

package sim

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/e2e/internal/breakage"
	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring/client"
)

var plainDialer net.Dialer

// clients are the checked loads of the soak, over REST and with the Go client, and a load on Redis's port.
type clients struct {
	cluster  *cluster
	loads    map[string]*faults.Load
	overREST *faults.REST
	redis    *redisLoad
	sent     atomic.Int64 // bytes of large values
}

// firstToken is empty if the clusters need none.
func (w *world) firstToken() string {
	if w.security == nil {
		return ""
	}
	return w.security.token
}

func (c *cluster) clientConfig() client.Config {
	config := client.Config{
		Seeds: client.StaticSeeds(addressesOf(c.of(identity.Coordinator), "", grpcPort)...), Zone: c.servers[0].zone,
		Logger: slog.New(logHandler{logs: c.logs, member: "client", process: c.desk}),
	}
	if c.security != nil {
		config.Security = client.Security{CAFile: c.security.dir + "/ca.pem", Token: c.firstToken}
	}
	return config
}

func (c *cluster) startClients() *clients {
	all := &clients{cluster: c}
	token := c.firstToken()
	config := faults.LoadConfig{
		HotKeys: 1, Registers: 2, Inserts: 1, Expiring: -1, Listings: 1, Bank: 1, Watchers: 2, Transfers: 1, Appends: 1,
		MixedSizes: c.chance(25), Pause: 700 * time.Millisecond, WriteOptions: true,
	}
	overREST := faults.NewREST(need(bench.NewREST(bench.RESTConfig{Addresses: c.gateways(), Connections: 16, Token: token})))
	config.Prefix, all.overREST = "rest/", overREST
	if c.trueClocks {
		config.Expiring = 1
	}
	all.loads = map[string]*faults.Load{"REST": c.newLoad(countedStore{overREST, &all.sent}, config)}

	config.Prefix, config.MixedSizes, config.Transfers, config.Watchers = "go/", false, 0, 1
	all.loads["the Go client"] = c.newLoad(goStore{c.openClient()}, config)
	for _, load := range all.loads {
		load.Start(context.Background())
	}
	all.redis = c.startRedisLoad()
	return all
}

// bytes estimates what the clients have written.
func (all *clients) bytes() int64 {
	const smallWrite = 500
	sum := all.sent.Load()
	for _, load := range all.loads {
		counts := load.Counts()
		sum += smallWrite * int64(counts.Acknowledged()+counts.Unknown())
	}
	return sum
}

// audit stops the clients, and reads back what they have written. The cluster must be whole.
func (all *clients) audit() {
	all.redis.stop()
	for name, load := range all.loads {
		all.cluster.auditLoad(name, load)
	}
	all.redis.audit()
}

func (c *cluster) auditLoad(name string, load *faults.Load) {
	var verdicts []faults.Verdict
	c.outside(func() {
		load.Stop()
		load.Audit(context.Background())
		verdicts = load.Verdicts()
	})
	for _, v := range verdicts {
		c.check(safety, v.Violations == 0, "%s: %s: %q", name, v.Check, v.Findings)
	}
	c.check(progress, load.Counts().Acknowledged() > 0, "%s has written nothing", name)
	c.say("%s: %d writes", name, load.Counts().Acknowledged())
}

// startBackups takes and restores one backup after the other, beside a bank whose total each must have.
func (all *clients) startBackups() (audit func()) {
	c := all.cluster
	load := c.newLoad(all.overREST, faults.LoadConfig{
		Prefix: "saved/", Registers: -1, Inserts: -1, Lists: -1, Counters: -1, Expiring: -1, Bank: 2, Pause: 700 * time.Millisecond,
		Backups: need(breakage.NewBackups(c.rest, filepath.Join(c.dir, "backups"))),
	})
	load.Start(context.Background())
	return func() { c.auditLoad("the bank beside backups", load) }
}

// compareCopies waits until all copies of each partition are equal. No client may write.
func (c *cluster) compareCopies() {
	c.await("all copies are equal", func() error {
		copies, err := get[api.Copies](c, api.CopiesPath)
		if err != nil {
			return err
		}
		if len(copies.Silent) > 0 {
			return fmt.Errorf("silent: %v", copies.Silent)
		}
		for i := range copies.Partitions {
			p := &copies.Partitions[i]
			for _, one := range p.Copies {
				if len(p.Copies) != int(copies.Replicas) || one.Applied != p.Copies[0].Applied || one.Digest != p.Copies[0].Digest {
					return fmt.Errorf("partition %d has %+v", p.Partition, p.Copies)
				}
			}
		}
		return nil
	})
}

// countedStore counts the bytes of values.
type countedStore struct {
	*faults.REST
	sent *atomic.Int64
}

// Get does not say who has answered, because that may be a follower.
func (s countedStore) Get(ctx context.Context, key string) (faults.Answer, error) {
	a, err := s.REST.Get(ctx, key)
	a.Served = faults.Served{}
	return a, err
}

func (s countedStore) Put(ctx context.Context, key string, value []byte, o faults.PutOptions) (faults.Answer, error) {
	s.sent.Add(int64(len(value)))
	return s.REST.Put(ctx, key, value, o)
}

// openClient returns a Go client that follows the coordinators to new addresses.
func (c *cluster) openClient() *client.Client {
	var seeds atomic.Pointer[[]string]
	refresh := func() {
		addresses := addressesOf(c.of(identity.Coordinator), "", grpcPort)
		seeds.Store(&addresses)
	}
	refresh()
	c.beside(func() { // as a DNS name would
		for ; ; refresh() {
			c.sleep(time.Second)
		}
	})
	ofClient := c.clientConfig()
	ofClient.Seeds = func() []string { return *seeds.Load() }
	return need(ask(c.world, func(ctx context.Context) (*client.Client, error) { return client.Open(ctx, ofClient) }))
}
