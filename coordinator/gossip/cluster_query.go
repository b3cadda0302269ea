package gossip

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/system"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// The member list does not say who has answered at an address. Behind a load balancer or a Kubernetes service, no member
// has that address. And members of another cluster enter the list when they call this process. So a process without a
// cluster asks each address separately, with a member list that exists only for this query.

// clusterReply is what a member at an address has said.
type clusterReply struct {
	clusterDigest     uint64          // digest of its cluster; 0: it has none yet
	bootID            uint64          // its boot ID
	freshCoordinators map[uint64]bool // boot IDs of the coordinators without a cluster that it knows
}

// errSelf means that the address leads to this process.
var errSelf = errors.New("this process has answered itself")

// queryCluster asks the member at an address to which cluster it belongs. The member learns nothing.
func (g *Gossip) queryCluster(address string) (a clusterReply, err error) {
	q := new(clusterQuery)
	config := g.config.memberlistConfig("question", netip.MustParseAddrPort(g.Addr()), g.logger)
	config.Transport, config.Delegate, config.Alive, config.Merge, config.Keyring = dialOnlyTransport{}, q, q, q, g.keyring
	config.ProbeInterval, config.GossipInterval, config.PushPullInterval = 0, 0, 0
	config.SecretKey = nil
	if g.keyring == nil {
		config.SecretKey = g.config.SecretKey
	}
	list, err := memberlist.Create(config)
	if err != nil {
		return a, fmt.Errorf("gossip: %w", err)
	}
	_, err = list.Join([]string{address})
	if err := errors.Join(err, list.Shutdown()); err != nil {
		return a, err
	}
	if q.responder != nil && q.responder.GetBootId() == g.BootID() {
		return a, errSelf
	}
	return q.reply(), nil
}

// clusterQuery collects the state that one member sends. memberlist calls it in the goroutine that calls Join.
type clusterQuery struct {
	members   []Member // alive
	responder *kringv1.GossipMeta
}

func (q *clusterQuery) reply() clusterReply {
	fresh := map[uint64]bool{}
	for i := range q.members {
		if m := &q.members[i]; m.clusterDigest == 0 && m.Role == RoleCoordinator {
			fresh[m.BootID] = true
		}
	}
	return clusterReply{q.responder.GetCluster(), q.responder.GetBootId(), fresh}
}

// NotifyMerge implements memberlist.MergeDelegate.
func (q *clusterQuery) NotifyMerge(nodes []*memberlist.Node) error {
	for _, n := range nodes {
		if m, err := decodeMember(n); err == nil && (n.State == memberlist.StateAlive || n.State == memberlist.StateSuspect) {
			q.members = append(q.members, m)
		}
	}
	return nil
}

// MergeRemoteState implements memberlist.Delegate; see view.LocalState.
func (q *clusterQuery) MergeRemoteState(state []byte, _ bool) {
	if meta := new(kringv1.GossipMeta); proto.Unmarshal(state, meta) == nil {
		q.responder = meta
	}
}

// NotifyAlive implements memberlist.AliveDelegate. It keeps the list empty, so that the query announces no member.
func (*clusterQuery) NotifyAlive(*memberlist.Node) error { return errors.New("this list only asks") }

// The other methods of memberlist.Delegate have nothing to send or receive.
func (*clusterQuery) NodeMeta(int) []byte             { return nil }
func (*clusterQuery) NotifyMsg([]byte)                {}
func (*clusterQuery) GetBroadcasts(int, int) [][]byte { return nil }
func (*clusterQuery) LocalState(bool) []byte          { return nil }

// dialOnlyTransport is a memberlist.Transport that binds no address.
type dialOnlyTransport struct{}

func (dialOnlyTransport) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	return net.ParseIP(ip), port, nil
}

func (dialOnlyTransport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	return system.DialTimeout(address, timeout)
}

func (dialOnlyTransport) WriteTo([]byte, string) (time.Time, error) {
	return time.Now(), errors.ErrUnsupported
}
func (dialOnlyTransport) PacketCh() <-chan *memberlist.Packet { return nil }
func (dialOnlyTransport) StreamCh() <-chan net.Conn           { return nil }
func (dialOnlyTransport) Shutdown() error                     { return nil }
