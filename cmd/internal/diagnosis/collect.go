package diagnosis

import (
	"archive/zip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

// maxConcurrentRequests limits the requests in progress, and so the reports in the memory of the gateway.
const maxConcurrentRequests = 16

// clusterFiles names the answers of the REST API that an archive has. None of them has values or tokens.
var clusterFiles = map[string]string{
	"status.json": api.ClusterPath, "members.json": api.MembersPath, "partition-map.json": api.RingPath,
	"events.json": api.EventsPath + "?after=0", "operations.json": api.OperationsPath, "rebalance.json": api.RebalancePath,
}

// Config says how Collect asks.
type Config struct {
	Gateway         *rest.Client
	Options         rest.Options  // used for the other gateways
	ProfileDuration time.Duration // the length of the CPU profile; 0: none
	Timeout         time.Duration // limits one request, in addition to ProfileDuration
	Progress        func(line string)
}

// Summary says what an archive has.
type Summary struct {
	Members, Answered int
	Missing           []string // what, and why
}

type collector struct {
	Config
	gateways map[string]string // addresses by ID
	removed  map[string]bool   // nodes that only gossip knows, by Member.String

	mu      sync.Mutex
	archive *zip.Writer
	summary Summary
}

// Collect writes a zip archive to w. A member that does not answer is no error: the summary and missing.txt name it.
func Collect(ctx context.Context, w io.Writer, config Config) (Summary, error) {
	c := &collector{Config: config, gateways: map[string]string{}, removed: map[string]bool{},
		archive: zip.NewWriter(w)}
	members, err := c.listMembers(ctx)
	if err != nil {
		return Summary{}, err
	}
	c.summary.Members = len(members)
	c.Progress(fmt.Sprintf("Asking %d members.", len(members)))
	group, asking := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentRequests)
	for name, path := range clusterFiles {
		group.Go(func() error { return c.addAPIResponse(asking, name, path) })
	}
	for _, m := range members {
		group.Go(func() error { return c.addMember(asking, m) })
	}
	if err := errors.Join(group.Wait(), ctx.Err()); err != nil {
		return Summary{}, err
	}
	slices.Sort(c.summary.Missing)
	if len(c.summary.Missing) > 0 {
		err = c.addFile([]byte(strings.Join(c.summary.Missing, "\n")+"\n"), "missing.txt")
	}
	return c.summary, errors.Join(err, c.archive.Close())
}

// listMembers returns the processes that gossip or the coordinators know. Gossip forgets members that are down.
func (c *collector) listMembers(ctx context.Context) ([]Member, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	var members []Member
	if err := c.Gateway.JSON(ctx, membersPath, nil, &members); err != nil {
		return nil, err
	}
	registered, err := c.Gateway.Members(ctx)
	if err != nil {
		c.recordMissing("the coordinators' list of members", err.Error())
	}
	for _, m := range members {
		isRegistered := slices.ContainsFunc(registered.Nodes, func(n api.Node) bool { return n.Node == m.ID })
		c.removed[m.String()] = err == nil && m.Role == "node" && !isRegistered
	}
	for _, m := range registered.Coordinators {
		members = append(members, Member{Role: "coordinator", ID: m.ID})
	}
	for i := range registered.Nodes {
		members = append(members, Member{Role: "node", ID: registered.Nodes[i].Node})
	}
	for _, g := range registered.Gateways {
		c.gateways[g.ID] = g.Address
		if !slices.Contains(members, Member{Role: "node", ID: g.ID}) { // otherwise it may be part of that node
			members = append(members, Member{Role: "gateway", ID: g.ID})
		}
	}
	slices.SortFunc(members, func(a, b Member) int { return strings.Compare(a.String(), b.String()) })
	return slices.CompactFunc(members, func(a, b Member) bool { return a.String() == b.String() }), nil
}

func (c *collector) addAPIResponse(ctx context.Context, name, path string) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	var answer json.RawMessage
	err := c.Gateway.JSON(ctx, path, nil, &answer)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		return c.addFile(append(withoutKeyNames(answer), '\n'), name)
	}
	c.recordMissing(name, err.Error())
	return nil
}

func (c *collector) addMember(ctx context.Context, m Member) error {
	report, err := c.fetchReport(ctx, m)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil && c.removed[m.String()] {
		c.summary.Members--
		return ctx.Err()
	}
	if err != nil {
		c.recordMissing(m.String(), err.Error())
		return ctx.Err()
	}
	c.summary.Answered++
	c.Progress("  " + m.String())
	for _, problem := range report.GetProblems() {
		c.recordMissing(m.String(), problem)
	}
	for _, name := range slices.Sorted(maps.Keys(report.GetFiles())) {
		content := report.GetFiles()[name]
		if name == logFile {
			content = logWithoutKeyNames(content)
		}
		if err := c.addFile(content, m.Role, m.ID, name); err != nil {
			return err
		}
	}
	return nil
}

// fetchReport asks the gateway for the report of m. Gateways do not call each other, so it asks another gateway directly.
func (c *collector) fetchReport(ctx context.Context, m Member) (*Report, error) {
	ctx, cancel := context.WithTimeout(ctx, c.ProfileDuration+c.Timeout)
	defer cancel()
	report, query := &Report{}, url.Values{"member": {m.String()}, "profile": {c.ProfileDuration.String()}}
	err := c.Gateway.JSON(ctx, reportPath, query, report)
	address := c.gateways[m.ID]
	if err == nil || m.Role != "gateway" || address == "" {
		return report, err
	}
	// The address has no scheme. One client with both would take a slow report for a reason to try the other one.
	ask := func(scheme string) error {
		direct, err := rest.NewWithOptions([]string{scheme + address}, c.Options)
		if err != nil {
			return err
		}
		defer direct.Close()
		return direct.JSON(ctx, reportPath, query, report)
	}
	if err = ask("https://"); errors.Is(err, http.ErrSchemeMismatch) {
		err = ask("http://") // over a network, the client then sends no token
	}
	return report, err
}

func (c *collector) recordMissing(what, why string) {
	line := what + ": " + strings.ReplaceAll(why, "\n", "; ")
	c.summary.Missing = append(c.summary.Missing, line)
	c.Progress("  missing: " + line)
}

// unsafeInName matches what could lead out of a folder when the archive is unpacked.
var unsafeInName = regexp.MustCompile(`^\.|[^\pL\pN._-]`)

// addFile adds a file. Members choose the parts of its path.
func (c *collector) addFile(content []byte, path ...string) error {
	name := "kring-debug"
	for _, part := range path {
		name += "/" + unsafeInName.ReplaceAllString(part, "_")
	}
	w, err := c.archive.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: time.Now()})
	if err != nil {
		return err
	}
	_, err = w.Write(content)
	return err
}
