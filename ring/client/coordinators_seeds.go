package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/resolver"

	"github.com/kringdb/kring/internal/redact"
	"github.com/kringdb/kring/proto/kverr"
)

const (
	// defaultCoordinatorPort is for seeds without a port.
	defaultCoordinatorPort = "7100"
	// gatewayTimeout bounds a request to one gateway, and maxMembersBytes the size of its answer.
	gatewayTimeout  = 2 * time.Second
	maxMembersBytes = 16 << 20
	// minGatewayQueryInterval is the shortest pause between two requests to a gateway.
	minGatewayQueryInterval = time.Second
)

// seedList holds the coordinators' addresses from Config.Seeds, given directly or through gateways. It asks a gateway
// at first, and again after none of the coordinators that the gateway named has answered.
type seedList struct {
	configured func() []string
	logger     *slog.Logger

	security Security

	mu       sync.Mutex
	gateways map[string]*gatewaySeed // indexed by URL
}

// gatewaySeed is the last answer of one gateway.
type gatewaySeed struct {
	coordinators []string // the coordinators that it named last
	stale        bool     // none of them has answered since
	lastQueryAt  time.Time
	err          error // why the last request failed
}

func newSeedList(given func() []string, logger *slog.Logger) *seedList {
	return &seedList{configured: given, logger: logger, gateways: map[string]*gatewaySeed{}}
}

// checkSeeds returns an error for the first seed that can never be an address.
func checkSeeds(seeds []string) error {
	for _, s := range seeds {
		if _, err := parseSeed(s); err != nil {
			return err
		}
	}
	return nil
}

// seed is one entry of Config.Seeds: a gateway, or a coordinator's address in the form that gRPC accepts.
type seed struct {
	gateway *url.URL
	address string
}

func parseSeed(s string) (seed, error) {
	const want = `write a coordinator's gRPC address such as "10.0.0.1:7100", or a gateway's URL such as "http://10.0.0.1:8080"`
	trimmed := strings.TrimSpace(s)
	s = redact.InvalidAddress(s) // for errors
	scheme, _, isURL := strings.Cut(trimmed, "://")
	switch {
	case trimmed == "":
		return seed{}, nil // a trailing comma leaves an empty entry
	case isURL && (scheme == "http" || scheme == "https"):
		u, err := url.Parse(trimmed)
		if err != nil || u.Hostname() == "" {
			return seed{}, fmt.Errorf("client: seed %q is not a URL: %s", s, want)
		}
		return seed{gateway: u}, nil
	case isURL || strings.HasPrefix(trimmed, "unix:"):
		if scheme, _, _ = strings.Cut(trimmed, ":"); resolver.Get(scheme) == nil {
			return seed{}, fmt.Errorf("client: seed %q has the unknown scheme %q: %s", s, scheme, want)
		}
		return seed{address: trimmed}, nil
	}
	host, port, err := net.SplitHostPort(trimmed)
	if err != nil { // the seed has no port
		host, port = strings.Trim(trimmed, "[]"), defaultCoordinatorPort
		if strings.Contains(host, ":") && net.ParseIP(host) == nil {
			return seed{}, fmt.Errorf("client: seed %q is not an address: %s", s, want)
		}
	}
	if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 {
		return seed{}, fmt.Errorf("client: seed %q has no port from 1 to 65535: %s", s, want)
	}
	if strings.ContainsAny(host, " \t\r\n,;/\"'@?#") {
		return seed{}, fmt.Errorf("client: seed %q is not an address: %s", s, want)
	}
	return seed{address: net.JoinHostPort(host, port)}, nil
}

// addresses returns the known addresses of coordinators, without duplicates. It asks gateways if necessary.
func (l *seedList) addresses(ctx context.Context) []string {
	var direct []string
	var gateways []*url.URL
	for _, s := range l.configured() {
		parsed, err := parseSeed(s)
		switch {
		case err != nil: // added after the first check; calls that fail name it
			direct = append(direct, s)
		case parsed.gateway != nil:
			gateways = append(gateways, parsed.gateway)
		case parsed.address != "" && !slices.Contains(direct, parsed.address):
			direct = append(direct, parsed.address)
		}
	}
	for _, u := range gateways {
		for _, address := range l.resolveGateway(ctx, u) {
			if !slices.Contains(direct, address) {
				direct = append(direct, address)
			}
		}
	}
	return direct
}

// resolveGateway returns the coordinators that the gateway at u named.
func (l *seedList) resolveGateway(ctx context.Context, u *url.URL) []string {
	l.mu.Lock()
	defer l.mu.Unlock() // held during the request too, because other callers need the same answer
	g := l.gateways[u.String()]
	if g == nil {
		g = &gatewaySeed{stale: true}
		l.gateways[u.String()] = g
	}
	if !g.stale || time.Since(g.lastQueryAt) < minGatewayQueryInterval {
		return g.coordinators
	}
	found, err := fetchCoordinatorAddresses(ctx, u, &l.security)
	g.lastQueryAt = time.Now()
	if err != nil {
		if g.err == nil || g.err.Error() != err.Error() {
			l.logger.Warn("a gateway named no coordinators", "error", err)
		}
		g.err = err
		return g.coordinators
	}
	g.coordinators, g.stale, g.err = found, false, nil
	return found
}

// markStale records that no address answered, so that gateways are asked again.
func (l *seedList) markStale() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range l.gateways {
		g.stale = true
	}
}

// noAddressError returns the reason why no address is known.
func (l *seedList) noAddressError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var reasons []string
	for _, id := range slices.Sorted(maps.Keys(l.gateways)) {
		if err := l.gateways[id].err; err != nil {
			reasons = append(reasons, err.Error())
		}
	}
	if len(reasons) == 0 {
		return kverr.New(kverr.Unavailable, "no coordinator is known: the list of seeds is empty")
	}
	return kverr.New(kverr.Unavailable, "no coordinator is known: "+strings.Join(reasons, "; "))
}

// fetchCoordinatorAddresses returns the gRPC addresses of the coordinators that the gateway at u reaches.
func fetchCoordinatorAddresses(ctx context.Context, u *url.URL, security *Security) (addresses []string, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("gateway %s: %w", redact.Address(u.String()), err)
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, gatewayTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.JoinPath("v1/cluster/members").String(), http.NoBody)
	if err != nil {
		return nil, err
	}
	if security.Token != nil && u.Scheme == "https" {
		req.Header.Set("Authorization", "Bearer "+security.Token())
	}
	client, err := security.httpClient()
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		if inner := (*url.Error)(nil); errors.As(err, &inner) {
			err = inner.Err // drop the URL, which the message already has
		}
		return nil, err
	}
	defer func() { err = errors.Join(err, resp.Body.Close()) }()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("it answered %s: is this the address of a Kring gateway?", resp.Status)
	}
	var members struct {
		Error        string                     `json:"coordinators_error"`
		Coordinators []struct{ Address string } `json:"coordinators"`
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxMembersBytes)).Decode(&members); err != nil {
		return nil, fmt.Errorf("its answer is not a list of members, so this may not be a Kring gateway: %w", err)
	}
	for _, c := range members.Coordinators {
		if parsed, err := parseSeed(c.Address); err == nil && parsed.address != "" {
			addresses = append(addresses, parsed.address)
		}
	}
	if len(addresses) == 0 {
		return nil, fmt.Errorf("it reaches no coordinator: %s", cmp.Or(members.Error, "it names none"))
	}
	return addresses, nil
}
