package gossip

import (
	"errors"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/memberlist"
)

// maxLoggedForeignClusters limits how many other clusters are remembered as logged. The log names no more than these.
const maxLoggedForeignClusters = 16

const (
	// foreignRetryInterval is how long a process does not contact a configured address at which it has met another cluster.
	// Each contact would pass on the members of its own cluster.
	foreignRetryInterval = time.Minute
	maxForeignAddresses  = 256 // addresses of other clusters that are remembered
)

// errForeignMember refuses a member of another cluster.
var errForeignMember = errors.New("it belongs to another cluster with the same name")

// clusterDigest returns the digest of a cluster's ID as it is published. It is 0 only for an empty ID.
func clusterDigest(id string) uint64 {
	if id == "" {
		return 0
	}
	return xxhash.Sum64String(id) | 1
}

// isForeignCluster reports whether both digests are known and differ.
func isForeignCluster(a, b uint64) bool { return a != 0 && b != 0 && a != b }

// NotifyAlive implements memberlist.AliveDelegate. An error makes memberlist ignore the message, and not pass it on. So
// two clusters with the same name stay apart, even if a process has joined both.
func (v *view) NotifyAlive(n *memberlist.Node) error {
	m, err := decodeMember(n)
	if err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if !isForeignCluster(v.clusterDigest, m.clusterDigest) {
		return nil
	}
	// It may have been accepted before its cluster was known.
	if old, ok := v.instances[n.Name]; ok && old.clusterDigest != m.clusterDigest {
		old.clusterDigest = m.clusterDigest
		v.instances[n.Name] = old
		v.notifySubscribers()
	}
	v.logForeignMember(&m)
	if _, known := v.foreignAddresses[m.Address]; known || len(v.foreignAddresses) < maxForeignAddresses {
		v.foreignAddresses[m.Address] = time.Now()
	}
	return errForeignMember
}

// isForeignAddress reports whether a member of another cluster was recently seen at this address.
func (v *view) isForeignAddress(address string) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	seen, known := v.foreignAddresses[address]
	if known && time.Since(seen) > foreignRetryInterval {
		delete(v.foreignAddresses, address)
		return false
	}
	return known
}

// logForeignMember logs the first member of each other cluster. Called with mu held.
func (v *view) logForeignMember(m *Member) {
	if v.loggedForeignClusters[m.clusterDigest] || len(v.loggedForeignClusters) >= maxLoggedForeignClusters {
		return
	}
	v.loggedForeignClusters[m.clusterDigest] = true
	v.logger.Warn("gossip: the members of another cluster with the same name are ignored: give each cluster a --cluster-name of its own, "+
		"and check --join", "role", m.Role.String(), "id", m.ID, "address", m.Address)
}

// setCluster hides the members of other clusters from now on.
func (v *view) setCluster(digest uint64) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if isForeignCluster(v.clusterDigest, digest) {
		return errors.New("this process belongs to another cluster")
	}
	if digest == 0 || v.clusterDigest == digest {
		return nil
	}
	v.clusterDigest = digest
	for _, m := range v.instances {
		if isForeignCluster(digest, m.clusterDigest) {
			v.logForeignMember(&m)
		}
	}
	v.notifySubscribers()
	return nil
}
