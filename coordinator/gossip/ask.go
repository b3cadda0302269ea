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
// cluster asks each address separately, with a member list that exists only for this question.

// answer is what a member at an address has said.
type answer struct {
	cluster uint64          // digest of its cluster; 0: it has none yet, or its release publishes none
	boot    uint64          // its boot ID; 0: its release does not say who answers
	forming map[uint64]bool // boot IDs of the coordinators without a cluster that it knows
}

// errSelf means that the address leads to this process.
var errSelf = errors.New("this process has answered itself")

// ask asks the member at an address to which cluster it belongs. The member learns nothing.
func (g *Gossip) ask(address string) (a answer, err error) {
	q := new(question)
	config := g.config.memberlistConfig("question", netip.MustParseAddrPort(g.Addr()), g.logger)
	config.Transport, config.Delegate, config.Alive, config.Merge, config.Keyring = dialOnly{}, q, q, q, g.keys
	config.ProbeInterval, config.GossipInterval, config.PushPullInterval = 0, 0, 0
	config.SecretKey = nil
	if g.keys == nil {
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
	if q.speaker != nil && q.speaker.GetBootId() == g.BootID() {
		return a, errSelf
	}
	return q.answer(address), nil
}

// question collects the state that one member sends. memberlist calls it in the goroutine that calls Join.
type question struct {
	members []Member            // alive
	speaker *kringv1.GossipMeta // nil: a release that does not say who answers
}

func (q *question) answer(address string) answer {
	a := answer{forming: map[uint64]bool{}}
	counts, at := map[uint64]int{}, (*Member)(nil)
	for i := range q.members {
		m := &q.members[i]
		if m.cluster != 0 {
			counts[m.cluster]++
		} else if m.Role == RoleCoordinator {
			a.forming[m.BootID] = true
		}
		if m.Address == address && (at == nil || at.before(m)) {
			at = m
		}
	}
	switch {
	case q.speaker != nil:
		a.cluster, a.boot = q.speaker.GetCluster(), q.speaker.GetBootId()
	case at != nil:
		a.cluster = at.cluster
	default: // a member with a cluster drops the members of others
		a.cluster, _ = plurality(counts)
	}
	return a
}

// NotifyMerge implements memberlist.MergeDelegate.
func (q *question) NotifyMerge(nodes []*memberlist.Node) error {
	for _, n := range nodes {
		if m, err := decodeMember(n); err == nil && (n.State == memberlist.StateAlive || n.State == memberlist.StateSuspect) {
			q.members = append(q.members, m)
		}
	}
	return nil
}

// MergeRemoteState implements memberlist.Delegate; see view.LocalState.
func (q *question) MergeRemoteState(state []byte, _ bool) {
	if meta := new(kringv1.GossipMeta); proto.Unmarshal(state, meta) == nil {
		q.speaker = meta
	}
}

// NotifyAlive implements memberlist.AliveDelegate. It keeps the list empty, so that the question announces no member.
func (*question) NotifyAlive(*memberlist.Node) error { return errors.New("this list only asks") }

// The other methods of memberlist.Delegate have nothing to send or receive.
func (*question) NodeMeta(int) []byte             { return nil }
func (*question) NotifyMsg([]byte)                {}
func (*question) GetBroadcasts(int, int) [][]byte { return nil }
func (*question) LocalState(bool) []byte          { return nil }

// dialOnly is a memberlist.Transport that binds no address.
type dialOnly struct{}

func (dialOnly) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	return net.ParseIP(ip), port, nil
}

func (dialOnly) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	return system.DialTimeout(address, timeout)
}

func (dialOnly) WriteTo([]byte, string) (time.Time, error) { return time.Now(), errors.ErrUnsupported }
func (dialOnly) PacketCh() <-chan *memberlist.Packet       { return nil }
func (dialOnly) StreamCh() <-chan net.Conn                 { return nil }
func (dialOnly) Shutdown() error                           { return nil }
