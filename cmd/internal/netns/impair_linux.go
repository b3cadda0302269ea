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
	device = "impair0"
	// queued bounds the delayed packets of one link. A full queue drops, as a router does.
	queued = 8192
	// An IPv4 header has the destination at this offset, and ends after it.
	destinationAt, headerBytes = 16, 20
)

// impairer delays and drops the packets that one member sends.
type impairer struct {
	tun     *os.File
	raw     int // socket that sends whole IP packets
	running sync.WaitGroup

	mu    sync.Mutex
	links map[netip.Addr]*impairedLink // by destination
}

type impairedLink struct {
	delay time.Duration
	loss  float64
	queue chan delayedPacket
}

type delayedPacket struct {
	due  time.Time
	data []byte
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
	h.impairer.set(destination, delay, loss)
	via := device
	if delay == 0 && loss == 0 {
		via = inside
	}
	return ip("-n", h.namespace, "route", "replace", destination.String(), "dev", via, "src", h.address.String())
}

func newImpairer(namespace string) (*impairer, error) {
	m := &impairer{raw: -1, links: map[netip.Addr]*impairedLink{}}
	err := within(namespace, m.open)
	if err == nil {
		err = ip("-n", namespace, "link", "set", device, "txqueuelen", fmt.Sprint(queued), "up")
	}
	if err != nil {
		return nil, errors.Join(err, m.close())
	}
	m.running.Go(m.read)
	return m, nil
}

// open opens the device and the socket in the namespace of the calling thread.
func (m *impairer) open() error {
	request, err := unix.NewIfreq(device)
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
	m.tun = os.NewFile(uintptr(fd), device)
	if m.raw, err = unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW); err != nil {
		return err
	}
	// Answers arrive on another link than the route names, which a reverse path filter would refuse.
	for _, link := range []string{"all", inside} {
		if err := os.WriteFile("/proc/sys/net/ipv4/conf/"+link+"/rp_filter", []byte("0"), 0o600); err != nil {
			return err
		}
	}
	return unix.BindToDevice(m.raw, inside)
}

func (m *impairer) set(destination netip.Addr, delay time.Duration, loss float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.links[destination]
	if l == nil {
		l = &impairedLink{queue: make(chan delayedPacket, queued)}
		m.links[destination] = l
		m.running.Go(func() { m.send(destination, l.queue) })
	}
	l.delay, l.loss = delay, loss
}

// read queues the member's packets until the device is closed.
func (m *impairer) read() {
	buffer := make([]byte, 1<<16)
	for {
		length, err := m.tun.Read(buffer)
		m.mu.Lock()
		if err != nil {
			for _, l := range m.links {
				close(l.queue)
			}
			m.mu.Unlock()
			return
		}
		l := m.links[netip.AddrFrom4([4]byte(buffer[destinationAt:headerBytes]))]
		if length >= headerBytes && buffer[0]>>4 == 4 && l != nil && rand.Float64() >= l.loss && len(l.queue) < queued {
			l.queue <- delayedPacket{time.Now().Add(l.delay), append([]byte(nil), buffer[:length]...)}
		}
		m.mu.Unlock()
	}
}

func (m *impairer) send(destination netip.Addr, queue <-chan delayedPacket) {
	to := &unix.SockaddrInet4{Addr: destination.As4()}
	for p := range queue {
		time.Sleep(time.Until(p.due))
		_ = unix.Sendto(m.raw, p.data, 0, to) // a packet that cannot be sent is lost, which the member must survive anyway
	}
}

func (m *impairer) close() (err error) {
	if m.tun != nil {
		err = m.tun.Close()
	}
	m.running.Wait()
	if m.raw >= 0 {
		err = errors.Join(err, unix.Close(m.raw))
	}
	return err
}
