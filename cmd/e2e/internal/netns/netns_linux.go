package netns

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// namespacePrefix begins the name of every namespace. The pid of the process that created it and the member's
	// number follow.
	namespacePrefix = "kring-"
	// linkPrefix begins the name of every link. Such a name has at most 15 bytes.
	linkPrefix = "kr"
	// namespaceDir is the directory in which iproute2 keeps namespaces.
	namespaceDir = "/run/netns/"
	// blackholeMAC is a hardware address that no member has. It is locally administered and fixed, while the kernel's
	// are random.
	blackholeMAC = "02:00:00:00:00:99"
	// memberLinkName is the name of a member's link in its namespace.
	memberLinkName = "eth0"
)

// Network is a set of namespaces that a bridge connects. This process reaches the bridge from its own namespace.
type Network struct {
	bridge string
	hosts  map[string]*host

	receivers sync.WaitGroup

	mu            sync.Mutex
	lastProbeID   uint64
	pendingProbes map[uint64]chan struct{} // closed when the probe with this number arrives
}

// host is one member's place in the network.
type host struct {
	namespace      string
	address        netip.Addr
	bridgeLinkName string       // name of the link's end at the bridge
	probeConn      *net.UDPConn // socket for probes, in the namespace
	impairer       *impairer    // nil: no link from the member was ever impaired
}

// CheckSupported returns nil if this process can create network namespaces, or else the reason why not.
func CheckSupported() error {
	if os.Geteuid() != 0 {
		return errors.New("network namespaces need root")
	}
	for _, tool := range []string{"ip", "nsenter"} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("network namespaces need iproute2 and util-linux: %w", err)
		}
	}
	return nil
}

// New creates a network for the members. The caller must call Close.
func New(members []string) (_ *Network, err error) {
	if err := CheckSupported(); err != nil {
		return nil, err
	}
	if err := removeLeftovers(); err != nil {
		return nil, err
	}
	subnet, err := freeSubnet()
	if err != nil {
		return nil, err
	}
	n := &Network{bridge: linkPrefix + strconv.Itoa(os.Getpid()) + "b", hosts: make(map[string]*host), pendingProbes: make(map[uint64]chan struct{})}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.Close())
		}
	}()
	address := subnet.Addr().Next()
	if err := runIP("link", "add", n.bridge, "type", "bridge"); err != nil {
		return nil, err
	}
	if err := runIP("address", "add", netip.PrefixFrom(address, subnet.Bits()).String(), "dev", n.bridge); err != nil {
		return nil, err
	}
	if err := runIP("link", "set", n.bridge, "up"); err != nil {
		return nil, err
	}
	for i, id := range members {
		address = address.Next()
		if err := n.addHost(id, i, netip.PrefixFrom(address, subnet.Bits())); err != nil {
			return nil, err
		}
	}
	return n, nil
}

// addHost creates the namespace of one member and its link to the bridge.
func (n *Network) addHost(id string, number int, address netip.Prefix) error {
	h := &host{namespace: namespacePrefix + strconv.Itoa(os.Getpid()) + "-" + strconv.Itoa(number), address: address.Addr()}
	h.bridgeLinkName = fmt.Sprintf("%s%d.%d", linkPrefix, os.Getpid(), number)
	if err := runIP("netns", "add", h.namespace); err != nil {
		return err
	}
	n.hosts[id] = h
	for _, command := range [][]string{
		{"link", "add", h.bridgeLinkName, "type", "veth", "peer", "name", memberLinkName, "netns", h.namespace},
		{"link", "set", h.bridgeLinkName, "master", n.bridge, "up"},
		{"-n", h.namespace, "address", "add", address.String(), "dev", memberLinkName},
		{"-n", h.namespace, "link", "set", memberLinkName, "up"},
		{"-n", h.namespace, "link", "set", "lo", "up"},
	} {
		if err := runIP(command...); err != nil {
			return err
		}
	}
	err := runInNamespace(h.namespace, func() (err error) {
		h.probeConn, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(h.address, 0)))
		return err
	})
	if err != nil {
		return err
	}
	n.receivers.Go(func() { n.receiveProbes(h.probeConn) })
	return nil
}

// Address returns the member's IP address.
func (n *Network) Address(id string) string { return n.hosts[id].address.String() }

// CommandPrefix returns the words to put before a command to run it in the member's namespace. The process id stays
// the same.
func (n *Network) CommandPrefix(id string) []string {
	return []string{"nsenter", "--net=" + filepath.Join(namespaceDir, n.hosts[id].namespace), "--"}
}

// ReceivedBytes returns how many bytes were sent to the member so far, including headers.
func (n *Network) ReceivedBytes(id string) (uint64, error) {
	text, err := os.ReadFile("/sys/class/net/" + n.hosts[id].bridgeLinkName + "/statistics/tx_bytes")
	if err != nil {
		return 0, fmt.Errorf("bytes sent to %s: %w", id, err)
	}
	return strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
}

// Cut drops all packets from the member from to the member to.
func (n *Network) Cut(from, to string) error {
	return runIP("-n", n.hosts[from].namespace, "neigh", "replace", n.hosts[to].address.String(), "lladdr", blackholeMAC, "nud", "permanent", "dev", memberLinkName)
}

// Mend ends a Cut. It returns nil if the link is not cut.
func (n *Network) Mend(from, to string) error {
	err := runIP("-n", n.hosts[from].namespace, "neigh", "del", n.hosts[to].address.String(), "dev", memberLinkName)
	if err != nil && strings.Contains(err.Error(), "No such file") {
		return nil
	}
	return err
}

const (
	probeTries   = 5
	probeTimeout = 100 * time.Millisecond
)

// Passes sends packets and reports whether one arrives.
func (n *Network) Passes(from, to string) (bool, error) {
	arrived := make(chan struct{})
	n.mu.Lock()
	n.lastProbeID++
	number := n.lastProbeID
	n.pendingProbes[number] = arrived
	n.mu.Unlock()
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.pendingProbes, number)
	}()
	packet := binary.BigEndian.AppendUint64(nil, number)
	timer := time.NewTimer(0)
	defer timer.Stop()
	<-timer.C
	for range probeTries {
		// Any error but net.ErrClosed means that the network cannot reach the target. The probe then counts as lost.
		if _, err := n.hosts[from].probeConn.WriteTo(packet, n.hosts[to].probeConn.LocalAddr()); errors.Is(err, net.ErrClosed) {
			return false, fmt.Errorf("probe of %s→%s: %w", from, to, err)
		}
		timer.Reset(probeTimeout)
		select {
		case <-arrived:
			return true, nil
		case <-timer.C:
		}
	}
	return false, nil
}

// receiveProbes reads a member's probes until its socket is closed.
func (n *Network) receiveProbes(probes *net.UDPConn) {
	for {
		var got [8]byte
		length, err := probes.Read(got[:])
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil || length != len(got) {
			continue // an ICMP message about another packet
		}
		n.mu.Lock()
		number := binary.BigEndian.Uint64(got[:])
		if arrived := n.pendingProbes[number]; arrived != nil {
			close(arrived)
			delete(n.pendingProbes, number)
		}
		n.mu.Unlock()
	}
}

// Close removes all namespaces and links. The members must have ended.
func (n *Network) Close() error {
	var failures []error
	for _, h := range n.hosts {
		if h.probeConn != nil {
			failures = append(failures, h.probeConn.Close())
		}
		if h.impairer != nil {
			failures = append(failures, h.impairer.close())
		}
		// The kernel removes the links of a deleted namespace only later. The next New may need their names before that.
		if _, err := net.InterfaceByName(h.bridgeLinkName); err == nil {
			failures = append(failures, runIP("link", "del", h.bridgeLinkName))
		}
		failures = append(failures, runIP("netns", "del", h.namespace))
	}
	n.receivers.Wait()
	if _, err := net.InterfaceByName(n.bridge); err == nil {
		failures = append(failures, runIP("link", "del", n.bridge))
	}
	return errors.Join(failures...)
}

func runIP(arguments ...string) error { return run("ip", arguments...) }

func run(program string, arguments ...string) error {
	output, err := exec.Command(program, arguments...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", program, strings.Join(arguments, " "), err, output)
	}
	return nil
}

// runInNamespace calls f on a thread in the namespace. Sockets that f opens stay in that namespace, whichever thread
// uses them.
func runInNamespace(namespace string, f func() error) error {
	done := make(chan error, 1)
	go func() {
		// The thread is never unlocked, so it ends with this goroutine. Otherwise it would run others in this
		// namespace.
		runtime.LockOSThread()
		done <- func() error {
			handle, err := os.Open(filepath.Join(namespaceDir, namespace))
			if err != nil {
				return err
			}
			err = unix.Setns(int(handle.Fd()), unix.CLONE_NEWNET)
			if err := errors.Join(err, handle.Close()); err != nil {
				return fmt.Errorf("enter the namespace %s: %w", namespace, err)
			}
			return f()
		}()
	}()
	return <-done
}

// removeLeftovers removes the namespaces and bridges of processes that have ended.
func removeLeftovers() error {
	entries, err := os.ReadDir(namespaceDir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var failures []error
	for _, e := range entries {
		rest, ours := strings.CutPrefix(e.Name(), namespacePrefix)
		maker, _, _ := strings.Cut(rest, "-")
		if pid, err := strconv.Atoi(maker); !ours || err != nil || !processExited(pid) {
			continue
		}
		failures = append(failures, runIP("netns", "del", e.Name()))
	}
	links, err := net.Interfaces()
	failures = append(failures, err)
	for _, l := range links {
		rest, ours := strings.CutPrefix(l.Name, linkPrefix)
		maker, bridge := strings.CutSuffix(rest, "b")
		if pid, err := strconv.Atoi(maker); !ours || !bridge || err != nil || !processExited(pid) {
			continue
		}
		failures = append(failures, runIP("link", "del", l.Name))
	}
	return errors.Join(failures...)
}

func processExited(pid int) bool { return errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) }

// freeSubnet returns a /24 that overlaps with the subnet of no interface on this machine.
func freeSubnet() (netip.Prefix, error) {
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return netip.Prefix{}, fmt.Errorf("addresses of this machine: %w", err)
	}
	var taken []netip.Prefix
	for _, a := range addresses {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			taken = append(taken, p)
		}
	}
	for third := range 256 {
		candidate := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 213, byte((third + os.Getpid()) % 256), 0}), 24)
		overlaps := false
		for _, p := range taken {
			overlaps = overlaps || p.Overlaps(candidate)
		}
		if !overlaps {
			return candidate, nil
		}
	}
	return netip.Prefix{}, errors.New("no free subnet in 10.213.0.0/16")
}
