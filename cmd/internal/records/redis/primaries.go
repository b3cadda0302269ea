package redis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// This file finds the primaries of a source, and their databases.

// primary is a server that has keys of the source.
type primary struct {
	address          string
	runID            string
	slots            string        // set only in a cluster
	nodeIDs          []string      // the owners of these slots; set only in a cluster
	keyCounts        map[int]int64 // keyed by database, without the empty ones
	writeCounter     string        // see info.writeCounter
	absoluteExpiries bool          // it has PEXPIRETIME, and its clock agrees with that of Kring
	hasFieldTTLs     bool          // it has HPTTL

	// Each is true until the server has refused it.
	allowsWatch, allowsMulti bool
}

// scanID names the scan of one database. A cursor holds only for one process, and a scan is complete only for the slots that the
// primary had all the time.
func (p *primary) scanID(database int) string {
	return fmt.Sprintf("%s/%s/%x/%d", p.address, p.runID, xxhash.Sum64String(p.slots), database)
}

var (
	errLoading = errors.New("it is loading its keys: wait until PING returns PONG")
	errDemoted = errors.New("it has become a replica: wait until the cluster has finished its failover")
)

// discoverPrimaries returns all primaries.
func (s *Source) discoverPrimaries(ctx context.Context) (all []*primary, err error) {
	// If the server of the address fails, a known node of its cluster answers.
	for _, address := range slices.Concat([]string{s.hostPort()}, s.nodes) {
		if all, err = s.listPrimaries(ctx, address); err == nil || !isTransient(err) {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	s.everReached = true
	for _, p := range all {
		if err := s.inspectPrimary(ctx, p); err != nil {
			if p.address != s.hostPort() {
				err = fmt.Errorf("its primary %s: %w", p.address, err)
			}
			return nil, err
		}
	}
	return all, nil
}

func (s *Source) listPrimaries(ctx context.Context, address string) ([]*primary, error) {
	c := s.connect(ctx, address, 0)
	defer c.close()
	server, err := c.info(ctx)
	switch {
	case err != nil:
		return nil, err
	case server.mode() == "sentinel":
		s.everReached = true
		return nil, redisSentinelError(ctx, c)
	case server["cluster_enabled"] == "1" || server.mode() == "cluster":
		return s.clusterPrimaries(ctx, c, address)
	}
	return []*primary{{address: address}}, nil
}

// checkCurrent fails unless a server has the current keys. It records the server's counter of writes.
func (s *Source) checkCurrent(ctx context.Context, c *conn, p *primary, server info) (err error) {
	switch {
	case server["loading"] == "1":
		s.notifyOnce("waiting while the source loads its keys")
		s.loadProgress = server["loading_loaded_bytes"]
		return errLoading
	case p.slots != "" && server.isReplica():
		return errDemoted
	case p.slots != "":
		err = checkNode(ctx, c, p)
	default:
		err = checkLink(server)
	}
	if err == nil && server.isReplica() && s.RequireCurrent {
		server, err = s.confirmReplicaCurrent(ctx, c, server)
	}
	p.writeCounter = server.writeCounter()
	return err
}

// inspectPrimary asks a primary for all besides its address and its slots.
func (s *Source) inspectPrimary(ctx context.Context, p *primary) error {
	c := s.connect(ctx, p.address, 0)
	defer c.close()
	server, err := c.info(ctx)
	if err == nil {
		err = s.checkCurrent(ctx, c, p, server)
	}
	if err != nil {
		return err
	}
	p.runID, p.allowsWatch, p.allowsMulti = *c.runID, true, true
	if p.absoluteExpiries, err = s.trustsExpiries(ctx, c, p.address); err != nil {
		return err
	}
	if p.hasFieldTTLs, err = c.supportsCommand(ctx, "hpttl"); err != nil {
		return err
	}
	p.keyCounts = map[int]int64{}
	for _, database := range s.candidateDatabases(server) {
		if database != 0 {
			err := c.do(ctx, "select", database).Err()
			if isServerError(err) && !isTransient(err) && s.Database == AllDatabases && server["db"+strconv.Itoa(database)] == "" {
				continue // the server has fewer databases
			}
			if err != nil {
				return err
			}
		}
		keys, err := c.do(ctx, "dbsize").Int64()
		if err != nil {
			return err
		}
		if keys > 0 {
			p.keyCounts[database] = keys
		}
	}
	return nil
}

// candidateDatabases returns the databases that may have keys, in order. Some servers only estimate the lines of INFO, so the usual
// databases are always among them.
func (s *Source) candidateDatabases(server info) (all []int) {
	if s.Database != AllDatabases {
		return []int{s.Database}
	}
	for n := range databaseCount {
		all = append(all, n)
	}
	for name := range server {
		digits, found := strings.CutPrefix(name, "db")
		if n, err := strconv.Atoi(digits); found && err == nil && n >= databaseCount {
			all = append(all, n)
		}
	}
	slices.Sort(all)
	return all
}
