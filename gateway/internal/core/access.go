package core

import (
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/access"
)

const tokensUnknownMessage = "this gateway does not know the tokens yet: no coordinator leads, and too few nodes know them"

// AccessPurpose says what a caller wants. It matters only while the gateway does not know the tokens of its cluster.
type AccessPurpose uint8

// The purposes can be combined.
const (
	// ForKeys needs the tokens of the gateway's own cluster, so it is refused until the Client is open.
	ForKeys AccessPurpose = 0
	// ForState only reads the state of the cluster. Without identities, everyone may read what the cluster waits for.
	ForState AccessPurpose = 1
	// ForCoordinators is forwarded to the coordinators. In a secure cluster, they check the token themselves. Without a
	// partition map, the tokens of any cluster are therefore enough. So operators can watch a secure cluster form.
	ForCoordinators AccessPurpose = 2
)

// Rights returns the present rights of a secret, for one request. It returns nil and no error if the cluster has no
// tokens. To check one secret repeatedly, use Caller.
func (c *Core) Rights(secret string, use AccessPurpose) (*access.Holder, error) {
	list, err := c.accessListFor(use)
	if err != nil || list.Version() == 0 {
		return nil, err
	}
	return list.Find(secret, time.Now())
}

// accessListFor returns the list of tokens that applies to a purpose; nil: everyone is allowed. Without heartbeats,
// there is no list.
func (c *Core) accessListFor(use AccessPurpose) (*access.List, error) {
	switch list := c.accessList(); {
	case list != nil: // it needs a partition map, so the client is open
		return list, nil
	case c.config.Heartbeat == nil && use == ForKeys:
		return nil, c.Client.checkOpen()
	case c.config.Heartbeat == nil:
		return nil, nil
	}
	if table := c.Client.Table(); use&ForState != 0 && !c.config.Secure && (table == nil || !table.Formed()) {
		return nil, nil
	}
	list := c.awaitAccessList()
	if list == nil && use&ForCoordinators != 0 && c.config.Secure && c.Client.Table() == nil {
		list = c.latestAccessList.Load()
	}
	if list != nil {
		return list, nil
	}
	if err := c.Client.checkOpen(); err != nil {
		return nil, err
	}
	return nil, kverr.Retry(kverr.Unavailable, time.Second, tokensUnknownMessage)
}

// accessList returns the list of tokens of the cluster that this gateway belongs to; nil: not known. The first partition map
// names that cluster. Before, a coordinator of another cluster may have sent the list.
func (c *Core) accessList() *access.List {
	list, table := c.latestAccessList.Load(), c.Client.Table()
	if list == nil || table == nil || !list.Of(table.Settings.ClusterID) {
		return nil
	}
	return list
}

// accessListWait is how long after the start of a gateway requests wait for the list of tokens. Usually, the first heartbeat
// brings it within milliseconds.
const accessListWait = 2 * time.Second

// awaitAccessList waits for the list of tokens while the gateway has only just started.
func (c *Core) awaitAccessList() *access.List {
	timer := time.NewTimer(time.Until(c.Started.Add(accessListWait)))
	defer timer.Stop()
	select {
	case <-c.accessKnown:
	case <-timer.C:
	case <-c.shuttingDown:
	}
	return c.accessList()
}

// UpdateAccessList takes the list of tokens from the answer to a heartbeat.
func (c *Core) UpdateAccessList(answer *kringv1.HeartbeatResponse) {
	access.Learn(&c.latestAccessList, answer)
}
