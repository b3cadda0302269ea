package netns

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Not every kernel has netem. So an impaired link is a route through a TUN device in the sender's namespace. This process reads the
// packets there, drops some, and sends the others later from the member's real link.

const (
	tunDeviceName = "impair0"
	// maxQueuedPackets bounds the delayed packets of one link. A full queue drops, as a router does.
	maxQueuedPackets = 8192
	// An IPv4 header has the destination at this offset, and ends after it.
	ipv4DestinationOffset, ipv4HeaderBytes = 16, 20
)

// impairer delays and drops the packets that one member sends.
type impairer struct {
	tun       *os.File
	rawSocket int // socket that sends whole IP packets
	running   sync.WaitGroup

	mu    sync.Mutex
	links map[netip.Addr]*impairedLink // keyed by destination
}

type impairedLink struct {
	delay time.Duration
	loss  float64
	queue chan delayedPacket
}

type delayedPacket struct {
	sendAt time.Time
	data   []byte
}

// Impair delays the packets from one member to another, and drops the fraction loss of them. With zero for both, it restores the
// link. The caller must not call it concurrently.
func (n *Network) Impair(from, to string, delay time.Duration, loss float64) error {
	h, destination := n.hosts[from], n.hosts[to].address
	if h.impairer == nil {
		var err error
		if h.impairer, err = newImpairer(h.namespace); err != nil {
			return fmt.Errorf("impair the links of %s: %w", from, err)
		}
	}
	h.impairer.setImpairment(destination, delay, loss)
	via := tunDeviceName
	if delay == 0 && loss == 0 {
		via = memberLinkName
	}
	return runIP("-n", h.namespace, "route", "replace", destination.String(), "dev", via, "src", h.address.String())
}

func newImpairer(namespace string) (*impairer, error) {
	m := &impairer{rawSocket: -1, links: map[netip.Addr]*impairedLink{}}
	err := runInNamespace(namespace, m.open)
	if err == nil {
		err = runIP("-n", namespace, "link", "set", tunDeviceName, "txqueuelen", fmt.Sprint(maxQueuedPackets), "up")
	}
	if err != nil {
		return nil, errors.Join(err, m.close())
	}
	m.running.Go(m.readPackets)
	return m, nil
}

// open opens the device and the socket in the namespace of the calling thread.
func (i *impairer) open() error {
	request, err := unix.NewIfreq(tunDeviceName)
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open /dev/net/tun: %w", err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return errors.Join(err, unix.Close(fd))
	}
	i.tun = os.NewFile(uintptr(fd), tunDeviceName)
	if i.rawSocket, err = unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW); err != nil {
		return err
	}
	// Answers arrive on another link than the route names, which a reverse path filter would refuse.
	for _, link := range []string{"all", memberLinkName} {
		if err := os.WriteFile("/proc/sys/net/ipv4/conf/"+link+"/rp_filter", []byte("0"), 0o600); err != nil {
			return err
		}
	}
	return unix.BindToDevice(i.rawSocket, memberLinkName)
}

func (i *impairer) setImpairment(destination netip.Addr, delay time.Duration, loss float64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	l := i.links[destination]
	if l == nil {
		l = &impairedLink{queue: make(chan delayedPacket, maxQueuedPackets)}
		i.links[destination] = l
		i.running.Go(func() { i.sendPackets(destination, l.queue) })
	}
	l.delay, l.loss = delay, loss
}

// readPackets queues the member's packets until the device is closed.
func (i *impairer) readPackets() {
	buffer := make([]byte, 1<<16)
	for {
		length, err := i.tun.Read(buffer)
		i.mu.Lock()
		if err != nil {
			for _, l := range i.links {
				close(l.queue)
			}
			i.mu.Unlock()
			return
		}
		l := i.links[netip.AddrFrom4([4]byte(buffer[ipv4DestinationOffset:ipv4HeaderBytes]))]
		if length >= ipv4HeaderBytes && buffer[0]>>4 == 4 && l != nil && rand.Float64() >= l.loss && len(l.queue) < maxQueuedPackets {
			l.queue <- delayedPacket{time.Now().Add(l.delay), append([]byte(nil), buffer[:length]...)}
		}
		i.mu.Unlock()
	}
}

func (i *impairer) sendPackets(destination netip.Addr, queue <-chan delayedPacket) {
	to := &unix.SockaddrInet4{Addr: destination.As4()}
	for p := range queue {
		time.Sleep(time.Until(p.sendAt))
		_ = unix.Sendto(i.rawSocket, p.data, 0, to) // a packet that cannot be sent is lost, which the member must survive anyway
	}
}

func (i *impairer) close() (err error) {
	if i.tun != nil {
		err = i.tun.Close()
	}
	i.running.Wait()
	if i.rawSocket >= 0 {
		err = errors.Join(err, unix.Close(i.rawSocket))
	}
	return err
}
