package redis

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// This file finds the primaries of a source, and their databases.

// primary is a server that has keys of the source.
type primary struct {
	address   string
	runID     string
	slots     string        // of a cluster
	keys      map[int]int64 // by database, without the empty ones
	writes    string        // differs after a write, and after a snapshot
	expiryAt  bool          // it has PEXPIRETIME
	fieldTTLs bool          // it has HPTTL
}

// scanID names the scan of one database. A cursor holds only for one process, and a scan is complete only for the slots that the
// primary had all the time.
func (p *primary) scanID(database int) string {
	return fmt.Sprintf("%s/%s/%x/%d", p.address, p.runID, xxhash.Sum64String(p.slots), database)
}

var errMoving = errors.New("the cluster is moving slots: wait until that has ended")

// survey returns all primaries.
func (s *Source) survey(ctx context.Context) (all []*primary, err error) {
	// If the server of the address fails, a known node of its cluster answers.
	for _, address := range slices.Concat([]string{s.hostPort()}, s.nodes) {
		if all, err = s.listPrimaries(ctx, address); err == nil || !temporary(err) {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	s.reached = true
	for _, p := range all {
		if err := s.describe(ctx, p); err != nil {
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
	text, err := c.do(ctx, "info").Text()
	if err != nil {
		return nil, err
	}
	if info := parseInfo(text); info["cluster_enabled"] != "1" && info["redis_mode"] != "cluster" && info["server_mode"] != "cluster" {
		return []*primary{{address: address}}, nil
	}
	ranges, err := c.client.ClusterSlots(ctx).Result() //nolint:staticcheck // its successor needs Redis 7.0
	if err != nil {
		return nil, err
	}
	slots, nodes := map[string][]string{}, map[string]bool{}
	for _, r := range ranges {
		for i, node := range r.Nodes {
			if host, port, err := net.SplitHostPort(node.Addr); err == nil && host == "" { // the node has the host that has answered
				host, _, _ = net.SplitHostPort(address) // it was dialed
				node.Addr = net.JoinHostPort(host, port)
			}
			nodes[node.Addr] = true
			if i == 0 {
				slots[node.Addr] = append(slots[node.Addr], fmt.Sprintf("%05d-%d", r.Start, r.End))
			}
		}
	}
	if len(slots) == 0 {
		return nil, errors.New("the node belongs to no cluster that has slots: give the address of another node")
	}
	s.nodes = slices.Sorted(maps.Keys(nodes))
	var all []*primary
	for _, address := range slices.Sorted(maps.Keys(slots)) {
		slices.Sort(slots[address])
		all = append(all, &primary{address: address, slots: strings.Join(slots[address], " ")})
	}
	return all, nil
}

// describe asks a primary for all besides its address and its slots.
func (s *Source) describe(ctx context.Context, p *primary) error {
	c := s.connect(ctx, p.address, 0)
	defer c.close()
	text, err := c.do(ctx, "info").Text()
	if err != nil {
		return err
	}
	info := parseInfo(text)
	p.runID, p.writes = *c.runID, info["rdb_last_save_time"]+"+"+info["rdb_changes_since_last_save"]
	if p.slots != "" {
		if err := checkSettled(ctx, c); err != nil {
			return err
		}
	}
	if p.expiryAt, err = c.knows(ctx, "pexpiretime"); err != nil {
		return err
	}
	if p.fieldTTLs, err = c.knows(ctx, "hpttl"); err != nil {
		return err
	}
	p.keys = map[int]int64{}
	for _, database := range s.candidates(info) {
		if database != 0 {
			err := c.do(ctx, "select", database).Err()
			if refused(err) && !temporary(err) && s.Database == AllDatabases && info["db"+strconv.Itoa(database)] == "" {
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
			p.keys[database] = keys
		}
	}
	return nil
}

// candidates returns the databases that may have keys, in order. Some servers only estimate the lines of INFO, so the usual
// databases are always among them.
func (s *Source) candidates(info map[string]string) (all []int) {
	if s.Database != AllDatabases {
		return []int{s.Database}
	}
	for n := range databases {
		all = append(all, n)
	}
	for name := range info {
		digits, found := strings.CutPrefix(name, "db")
		if n, err := strconv.Atoi(digits); found && err == nil && n >= databases {
			all = append(all, n)
		}
	}
	slices.Sort(all)
	return all
}

// checkSettled fails while a node gives or takes a slot. The keys of that slot could escape both scans.
func checkSettled(ctx context.Context, c *conn) error {
	text, err := c.do(ctx, "cluster", "nodes").Text()
	if strings.Contains(text, "->-") || strings.Contains(text, "-<-") {
		return errMoving
	}
	return err
}
