package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
)

// This file finds the primaries of a Redis Cluster.

const clusterSlots = 16384

var errSlotsMoving = errors.New("the cluster is moving slots: wait until that has ended")

// slotRange is one element of an answer to CLUSTER SLOTS.
type slotRange struct {
	first, last int64
	nodes       []node // the primary comes first
}

type node struct {
	id       string // empty before Redis 4.0
	endpoint string // empty: the host that has answered
	ip       string // set from Redis 7.0 on, if the endpoint is no IP address
	port     string
}

// parseSlots accepts each endpoint that Redis documents: an IP address, a hostname, null, the empty string and "?".
func parseSlots(answer *redis.Cmd) (all []slotRange, _ error) {
	var p replyParser
	for _, one := range p.list(answer.Val(), 0) {
		list := p.list(one, 3)
		r := slotRange{first: p.number(list[0]), last: p.number(list[1])}
		for _, one := range list[2:] {
			fields := append(slices.Clone(p.list(one, 2)), nil, nil)
			n := node{port: strconv.FormatInt(p.number(fields[1]), 10)}
			if fields[0] != nil {
				n.endpoint = p.text(fields[0])
			}
			n.id, _ = fields[2].(string)
			metadata, _ := fields[3].([]any)
			n.ip, _ = fieldsOf(metadata)["ip"].(string)
			if n.endpoint == "?" { // the cluster prefers hostnames, and this node announces none
				n.endpoint = n.ip
			}
			r.nodes = append(r.nodes, n)
		}
		all = append(all, r)
	}
	return all, p.err(answer)
}

// nodeAddresses returns the address of each node. host has answered CLUSTER SLOTS. It cannot stand for several nodes with the same port, so
// these get their IP addresses.
func nodeAddresses(ranges []slotRange, host string) map[node]string {
	addresses, sharing := map[node]string{}, map[string]int{}
	for _, r := range ranges {
		for _, n := range r.nodes {
			if addresses[n] == "" {
				addresses[n] = net.JoinHostPort(cmp.Or(n.endpoint, host), n.port)
				sharing[addresses[n]]++
			}
		}
	}
	for n, address := range addresses {
		if n.endpoint == "" && n.ip != "" && sharing[address] > 1 {
			addresses[n] = net.JoinHostPort(n.ip, n.port)
		}
	}
	return addresses
}

// clusterPrimaries asks the node at an address for the primaries of its cluster.
func (s *Source) clusterPrimaries(ctx context.Context, c *conn, address string) (all []*primary, _ error) {
	s.everReached = true
	ranges, err := parseSlots(c.do(ctx, "cluster", "slots")) // its successor needs Redis 7.0
	if err != nil {
		return nil, err
	}
	if len(ranges) == 0 {
		return nil, errors.New("the node belongs to no cluster that has slots: give the address of another node")
	}
	host, _, _ := net.SplitHostPort(address) // it was dialed
	addresses, primaries := nodeAddresses(ranges, host), map[string]*primary{}
	slices.SortFunc(ranges, func(a, b slotRange) int { return cmp.Compare(a.first, b.first) })
	s.unservedSlots = clusterSlots
	for _, r := range ranges {
		address := addresses[r.nodes[0]]
		p := cmp.Or(primaries[address], &primary{address: address})
		p.slots = strings.TrimSpace(fmt.Sprintf("%s %05d-%d", p.slots, r.first, r.last))
		p.nodeIDs = append(p.nodeIDs, r.nodes[0].id)
		primaries[address] = p
		s.unservedSlots -= r.last - r.first + 1
	}
	s.nodes = slices.Compact(slices.Sorted(maps.Values(addresses)))
	return slices.SortedFunc(maps.Values(primaries), func(a, b *primary) int { return strings.Compare(a.address, b.address) }), nil
}

// checkNode fails if the address of a primary leads to another node, whose keys would stand for the primary's. It also fails while
// the node gives or takes a slot, because the keys of that slot could escape both scans.
func checkNode(ctx context.Context, c *conn, p *primary) error {
	text, err := c.do(ctx, "cluster", "nodes").Text()
	if err != nil {
		return err
	}
	if strings.Contains(text, "->-") || strings.Contains(text, "-<-") {
		return errSlotsMoving
	}
	var own []string // a proxy can serve several nodes
	for line := range strings.Lines(text) {
		if fields := strings.Fields(line); len(fields) > 2 && strings.Contains(fields[2], "myself") {
			own = append(own, fields[0])
		}
	}
	for _, id := range p.nodeIDs {
		if id != "" && len(own) > 0 && !slices.Contains(own, id) {
			return fmt.Errorf("the address does not lead to the node %s: let each node announce an address of its own, "+
				"with cluster-announce-ip and cluster-announce-port", id)
		}
	}
	return nil
}
