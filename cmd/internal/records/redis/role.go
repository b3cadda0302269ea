package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
)

// This file decides whether a server has the current keys of the source.

// info has the fields of an answer to INFO.
type info map[string]string

func (c *conn) info(ctx context.Context, sections ...any) (info, error) {
	text, err := c.do(ctx, append([]any{"info"}, sections...)...).Text()
	return parseInfo(text), err
}

func (i info) mode() string { return cmp.Or(i["redis_mode"], i["server_mode"]) }

func (i info) isReplica() bool { return i["role"] == "slave" || i["role"] == "replica" }

func (i info) primaryAddress() string { return net.JoinHostPort(i["master_host"], i["master_port"]) }

// redisSentinelError returns the error that names the primaries of a Sentinel.
func redisSentinelError(ctx context.Context, c *conn) error {
	var p replyParser
	var all []string
	answer := c.do(ctx, "sentinel", "masters")
	for _, one := range p.list(answer.Val(), 0) {
		fields := fieldsOf(p.list(one, 0))
		all = append(all, fmt.Sprintf("%s for %q", net.JoinHostPort(p.text(fields["ip"]), p.text(fields["port"])), p.text(fields["name"])))
	}
	if p.err(answer) != nil || len(all) == 0 {
		all = []string{"SENTINEL MASTERS names it"}
	}
	return fmt.Errorf("it is a Sentinel, which has no keys: give the address of its primary (%s)", strings.Join(all, ", "))
}

// checkLink fails for a replica that receives no writes. By default, such a replica still answers with its old keys.
func checkLink(server info) error {
	if !server.isReplica() || server["master_link_status"] == "up" && server["master_sync_in_progress"] != "1" {
		return nil
	}
	return fmt.Errorf("it is a replica without a link to its primary %s, so its keys may be old: give the address of the primary. "+
		"If the primary is lost, promote the replica with REPLICAOF NO ONE", server.primaryAddress())
}

var errReplicaBehind = errors.New("it is a replica that lacks writes of its primary: stop the writers, or give the address of the primary")

// maxReplicaChain bounds the replicas between a source and its primary. Replicas can form a circle.
const maxReplicaChain = 8

// confirmReplicaCurrent proves that a replica has all writes of its primary, and returns the primary's INFO. The replica's own word is not enough.
// Its link counts as up for a minute after the last packet, and also if it follows a replica without a link.
func (s *Source) confirmReplicaCurrent(ctx context.Context, c *conn, replica info) (info, error) {
	top := replica
	for hops := 0; top.isReplica(); hops++ {
		if hops == maxReplicaChain {
			return nil, errors.New("it is a replica, and its chain of replicas leads to no primary: give the address of the primary")
		}
		address, above := top.primaryAddress(), s.connect(ctx, top.primaryAddress(), 0)
		var err error
		top, err = above.info(ctx)
		above.close()
		if err == nil {
			err = checkLink(top)
		}
		if err != nil { // no wrapping: the advice for the error would not fit, and another try could take as long again
			return nil, fmt.Errorf("it is a replica of %s, which does not confirm that the replica is current (%s): "+
				"give the address of the primary", address, err.Error())
		}
	}
	replica, err := c.info(ctx, "replication")
	if err != nil {
		return nil, err
	}
	written, err := strconv.ParseInt(top["master_repl_offset"], 10, 64)
	applied, otherErr := strconv.ParseInt(replica["slave_repl_offset"], 10, 64)
	if err != nil || otherErr != nil || replica["master_replid"] != top["master_replid"] || applied < written {
		return nil, errReplicaBehind
	}
	return top, nil
}
