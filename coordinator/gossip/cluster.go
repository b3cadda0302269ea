package gossip

import (
	"errors"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/memberlist"
)

// maxStrangers limits how many other clusters are remembered as logged. The log names no more than these.
const maxStrangers = 16

const (
	// strangerAgain is how long a process does not contact a configured address at which it has met another cluster.
	// Each contact would pass on the members of its own cluster, which older releases there accept.
	strangerAgain = time.Minute
	maxForeign    = 256 // addresses of other clusters that are remembered
)

// errStranger refuses a member of another cluster.
var errStranger = errors.New("it belongs to another cluster with the same name")

// clusterDigest returns the digest of a cluster's ID as it is published. It is 0 only for an empty ID.
func clusterDigest(id string) uint64 {
	if id == "" {
		return 0
	}
	return xxhash.Sum64String(id) | 1
}

// foreign reports whether both digests are known and differ.
func foreign(a, b uint64) bool { return a != 0 && b != 0 && a != b }

// NotifyAlive implements memberlist.AliveDelegate. An error makes memberlist ignore the message, and not pass it on. So
// two clusters with the same name stay apart, even if a process has joined both.
func (v *view) NotifyAlive(n *memberlist.Node) error {
	m, err := decodeMember(n)
	if err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if !foreign(v.cluster, m.cluster) {
		return nil
	}
	// It may have been accepted before its cluster was known.
	if old, ok := v.boots[n.Name]; ok && old.cluster != m.cluster {
		old.cluster = m.cluster
		v.boots[n.Name] = old
		v.notify()
	}
	v.logStranger(&m)
	if _, known := v.foreignAt[m.Address]; known || len(v.foreignAt) < maxForeign {
		v.foreignAt[m.Address] = time.Now()
	}
	return errStranger
}

// strangerAt reports whether a member of another cluster was recently seen at this address.
func (v *view) strangerAt(address string) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	seen, known := v.foreignAt[address]
	if known && time.Since(seen) > strangerAgain {
		delete(v.foreignAt, address)
		return false
	}
	return known
}

// logStranger logs the first member of each other cluster. Called with mu held.
func (v *view) logStranger(m *Member) {
	if v.strangers[m.cluster] || len(v.strangers) >= maxStrangers {
		return
	}
	v.strangers[m.cluster] = true
	v.logger.Warn("gossip: the members of another cluster with the same name are ignored: give each cluster a --cluster-name of its own, "+
		"and check --join", "role", m.Role.String(), "id", m.ID, "address", m.Address)
}

// setCluster hides the members of other clusters from now on.
func (v *view) setCluster(digest uint64) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if foreign(v.cluster, digest) {
		return errors.New("this process belongs to another cluster")
	}
	if digest == 0 || v.cluster == digest {
		return nil
	}
	v.cluster = digest
	for _, m := range v.boots {
		if foreign(digest, m.cluster) {
			v.logStranger(&m)
		}
	}
	v.notify()
	return nil
}
