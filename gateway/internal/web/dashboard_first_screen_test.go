package web

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// scene is a simulated cluster in the middle of a join, a drain or a failure.
type scene struct {
	*fixedControl
	size          int
	what          string
	zones, groups bool
	prefix        string  // begins the names of nodes; empty: "n"
	errors        float64 // a second

	subjects []string // the last nodes, so that no order by name shows them
	balance  []*kringv1.NodeBalance
}

func (s *scene) String() string {
	return s.prefix + fmt.Sprintf("%d-%s%s%s", s.size, s.what, map[bool]string{true: "-zones"}[s.zones], map[bool]string{true: "-groups"}[s.groups])
}

func (s *scene) GetRebalance(ctx context.Context) (*kringv1.GetRebalanceResponse, error) {
	r, err := s.fixedControl.GetRebalance(ctx)
	r.MovesLeft, r.BytesLeft, r.EtaMillis, r.Nodes = 49, 490<<20, 95000, s.balance
	r.Clients.ErrorsPerSecond = s.errors
	return r, err
}

func (s *scene) ListOperations(context.Context, *kringv1.ListOperationsRequest) (*kringv1.ListOperationsResponse, error) {
	resp := &kringv1.ListOperationsResponse{}
	for _, op := range s.operations {
		resp.Operations = append(resp.Operations, &kringv1.OperationProgress{
			Operation: op, CopiesLeft: op.GetCopiesTotal() / 2, BytesLeft: op.GetBytesTotal() * 2 / 5, BytesPerSecond: 12 << 20, EtaMillis: 95000,
		})
	}
	return resp, nil
}

// layOut returns the partition map of the scene. Its subjects have half of their copies, or none in sync after a failure.
func (s *scene) layOut(t *testing.T) *ring.Table {
	table := &ring.Table{Version: 42, Settings: ring.Settings{ClusterID: "k-test", Partitions: 1024, Replicas: 3, MinInSync: 2}}
	for i := range s.size {
		m := ring.Member{Node: ring.NodeID(fmt.Sprint(cmp.Or(s.prefix, "n"), i+1)), Store: ring.StoreID(i + 1), Boot: 1, Weight: 100, State: ring.MemberUp}
		if s.zones {
			m.Zone = "eu-central-1" + "abc"[i%3:i%3+1]
		}
		if s.groups {
			m.Group = uint32(min(i/3, s.size/3-1) + 1)
		}
		if i == s.size-1 || s.what == "join" && s.size > 3 && i >= s.size-3 {
			s.subjects = append(s.subjects, string(m.Node))
			m.State = map[string]ring.MemberState{"join": ring.MemberUp, "drain": ring.MemberDraining, "failure": ring.MemberDown}[s.what]
		}
		table.Members = append(table.Members, m)
	}
	require.NotEmpty(t, s.subjects)
	for i := range int(table.Settings.Partitions) {
		p := ring.Partition{ID: ring.PartitionID(i), Epoch: ring.NewEpoch(0, 1)}
		for k := range 3 {
			r := table.Members[(i*7919%1021+k)%s.size].Replica()
			switch own := slices.Contains(s.subjects, string(r.Node)); {
			case own && s.what == "failure":
				p.Joining = append(p.Joining, r)
			case own && s.what == "join" && i%16 == 1 && s.size > 6:
				p.Joining = append(p.Joining, r)
				fallthrough
			case own && i%2 == 1 && s.size > 6:
				p.InSync = append(p.InSync, table.Members[k].Replica())
			default:
				p.InSync = append(p.InSync, r)
			}
		}
		p.Primary = p.InSync[0]
		table.Partitions = append(table.Partitions, p)
	}
	return table
}

// start starts a gateway that shows the scene.
func (s *scene) start(t *testing.T, changes ...func(*settings)) *harness {
	return start(t, func(c *settings) {
		tw, table, began := c.Client.(*twin), s.layOut(t), time.Now().Add(-40*time.Second).UnixMilli()
		tw.SetTable(table)
		tw.Info.Nodes, tw.Info.Balance, s.fixedControl = nil, &kringv1.Balance{}, newFixedControl()
		share := uint32(3 * len(table.Partitions) / s.size)
		for i := range table.Members {
			n := infoOf(table, &table.Members[i])
			n.StateSinceUnixMillis = began
			tw.Info.Nodes, s.balance = append(tw.Info.Nodes, n), append(s.balance,
				&kringv1.NodeBalance{NodeId: n.GetMember().GetNodeId(), CopiesAfter: share, Share: float64(share)})
			tw.Info.Balance.Nodes = append(tw.Info.Balance.Nodes, &kringv1.Balance_Node{
				NodeId: n.GetMember().GetNodeId(), Load: 5 * float64(n.GetPrimaries()), LoadShare: 2 * float64(share), Bytes: uint64(n.GetCopies()) << 24, BytesShare: uint64(share) << 24,
			})
		}
		kinds := map[string]kringv1.OperationKind{"join": kringv1.OperationKind_OPERATION_KIND_JOIN, "drain": kringv1.OperationKind_OPERATION_KIND_DRAIN}
		for i, node := range s.subjects {
			if kind, ordered := kinds[s.what]; ordered {
				s.operations = slices.Insert(s.operations, 0, &kringv1.Operation{
					Id: uint64(i + 1), Kind: kind, NodeId: node, State: kringv1.OperationState_OPERATION_STATE_RUNNING, StartedUnixMillis: began,
					CopiesTotal: share, BytesTotal: uint64(share) << 24,
				})
			}
		}
		c.Control = s
		for _, change := range changes {
			change(c)
		}
	})
}

func infoOf(table *ring.Table, m *ring.Member) *kringv1.NodeInfo {
	n := &kringv1.NodeInfo{Member: ringpb.FromMember(m), GossipAlive: true, Load: &kringv1.Load{ReadsPerSecond: 900, P99Micros: 1500, DiskFreeBytes: 900 << 30}}
	for i := range table.Partitions {
		switch p := &table.Partitions[i]; {
		case p.IsJoining(m.Replica()):
			n.Joining++
		case p.Primary == m.Replica():
			n.Primaries++
			fallthrough
		case p.IsInSync(m.Replica()):
			n.Copies++
		}
	}
	return n
}

// TestFirstScreenShowsWhatChanges looks at clusters of each size in a window of 1440×900, without scrolling.
// KRING_TEST_PICTURES=DIR keeps pictures of them.
func TestFirstScreenShowsWhatChanges(t *testing.T) {
	slowtest.Mark(t)
	p := browser.Open(t)
	for i, size := range []int{3, 7, 12, 30, 100} {
		for k, what := range []string{"join", "drain", "failure"} {
			layout := (i + k) % 3 // each size has zones, groups, and both
			s := &scene{size: size, what: what, zones: layout != 2, groups: layout != 0}
			p.Navigate("http://" + s.start(t).address)
			p.UntilText("#change", "about 1 min 35 s left")
			s.checkFirstScreen(t, p)
			s.keepPictures(t, p)
		}
	}
}

func (s *scene) checkFirstScreen(t *testing.T, p *browser.Page) {
	var seen struct {
		Change, Buttons string
		Rows            []string
		Tallest         float64
	}
	p.Eval(`(all => ({
		change: all('#change').map(e => e.innerText).join(), buttons: all('#change button').map(e => e.innerText).join(),
		rows: all('.nodes tbody tr').map(e => e.innerText.replace(/\s+/g, ' ')), tallest: Math.max(...all('.nodes tbody tr').map(e => e.offsetHeight)),
	}))(selector => [...document.querySelectorAll(selector)].filter(e => scrollY + e.getBoundingClientRect().bottom <= innerHeight))`, &seen)
	require.Contains(t, seen.Buttons, "Pause", s)
	for _, want := range []string{"1 min 35 s left", "70% of their rate", "5,120 requests/s, p99 4.1 ms"} {
		require.Contains(t, seen.Change, want, s)
	}
	require.Len(t, seen.Rows, min(s.size, 12), s)
	require.LessOrEqual(t, seen.Tallest, 30.0, "%s: a node takes one line", s)
	for _, node := range s.subjects {
		want := map[string]string{"join": ` \d+ `, "drain": ` draining .*\d+ `, "failure": ` down .*0 [\d,]+ waiting`}[s.what]
		require.Regexp(t, `(?m)^`+node+`\b.*`+want, strings.Join(seen.Rows, "\n"), s)
		if s.what != "failure" {
			require.Regexp(t, `(?s)`+node+`.*60%`, seen.Change, s)
		}
	}
	labels := requireLabelsApart(t, p, s)
	require.Contains(t, labels, s.subjects[0], s)
	if s.zones {
		require.Contains(t, seen.Rows[0], "eu-central-1", s)
		require.Regexp(t, `1a .*1b .*1c`, strings.Join(slices.Sorted(slices.Values(labels)), " "), s)
	}
	require.Empty(t, p.Faults(), s)
}

// requireLabelsApart records the texts of the ring's next picture, and compares their outlines with each other and with those of the
// chart. It returns the texts of the ring.
func requireLabelsApart(t *testing.T, p *browser.Page, name fmt.Stringer) []string {
	var found struct{ Texts, Collisions []string }
	p.Eval(`new Promise(done => {
		const pen = document.querySelector('#ring').getContext('2d'), labels = []
		const apart = (a, b) => [a, b].some(shape => [0, 1].some(i => {
			const along = corners => corners.map(c => c.x * (shape[i + 1].x - shape[i].x) + c.y * (shape[i + 1].y - shape[i].y))
			return Math.max(...along(a)) <= Math.min(...along(b)) || Math.max(...along(b)) <= Math.min(...along(a))
		}))
		const outline = (left, top, right, bottom) => [[left, top], [right, top], [right, bottom], [left, bottom]].map(([x, y]) => new DOMPoint(x, y))
		const collisions = all => all.flatMap((a, i) => all.slice(0, i).filter(b => !apart(a.corners, b.corners)).map(b => a.text + ' | ' + b.text))
		pen.fillText = (text, x, y, ...more) => {
			const m = pen.measureText(text)
			if (!labels.length) queueMicrotask(() => {
				delete pen.fillText
				const chart = [...document.querySelectorAll('#plot text')].map(e => (b => ({ text: e.textContent, corners: outline(b.left, b.top + 1, b.right, b.bottom - 1) }))(e.getBoundingClientRect()))
				done({ texts: labels.map(l => l.text), collisions: [...collisions(labels), ...collisions(chart)] })
			})
			labels.push({ text, corners: outline(x - m.actualBoundingBoxLeft, y - m.actualBoundingBoxAscent, x + m.actualBoundingBoxRight, y + m.actualBoundingBoxDescent)
				.map(c => c.matrixTransform(pen.getTransform())) })
			CanvasRenderingContext2D.prototype.fillText.call(pen, text, x, y, ...more)
		}
		dispatchEvent(new HashChangeEvent('hashchange'))
	})`, &found)
	require.Empty(t, found.Collisions, name)
	return found.Texts
}

func (s *scene) keepPictures(t *testing.T, p *browser.Page) {
	dir := os.Getenv("KRING_TEST_PICTURES")
	if dir == "" {
		return
	}
	p.Resize(390, 1400)
	requireLabelsApart(t, p, s)
	p.Screenshot(filepath.Join(dir, s.String()+"-phone.png"))
	p.Resize(1440, 900)
	for _, theme := range []string{"dark", "light"} {
		p.Dark(theme == "dark")
		p.Resize(1440, 900)
		p.Screenshot(filepath.Join(dir, s.String()+"-"+theme+".png"))
	}
}

// TestPageShowsTheLimitAndTheHeat gives the page what only a newer coordinator tells.
func TestPageShowsTheLimitAndTheHeat(t *testing.T) {
	slowtest.Mark(t)
	s, p := &scene{size: 7, what: "join"}, browser.Open(t)
	p.Navigate("http://" + s.start(t).address)
	p.UntilText("#change", "of their rate")
	p.Eval(`import('/dashboard/feed.js').then(({ state }) => {
		const fix = (part, more) => Object.defineProperty(state, part, { get: (fixed => () => fixed)({ ...state[part], ...more }), set() {} })
		fix('rebalance', { limited_by: 'n2, which is busy with requests' })
		fix('cluster', { read_only: true, balance: { load: 1000, hot_partitions: 0, large_partitions: 0, heavy: [{ partition: 5, hot: true, load: 400, primary: 'n1' }] } })
		window.state = state
	})`, nil)
	p.UntilText("#change", "Limited by n2, which is busy with requests")
	require.NotContains(t, p.Text("#change"), "of their rate")
	require.Contains(t, p.Text("#status"), "read-only")
	require.Contains(t, p.Text("#marks"), "hot partitions")
	p.UntilText("#plot", "hot partitions")
	p.Eval(`state.events.push({ id: 1e6, type: 'rebalance', count: 1, time: new Date(state.at).toISOString(), text: '' })`, nil)
	p.UntilText("#plot", "rebalancing")
	p.Eval(`Object.assign(state.cluster.balance.heavy[0], { load: 1, cooled: true })`, nil)
	p.Until(`!document.querySelector('#marks').innerText.includes('hot')`)
	require.Contains(t, p.Text(".heavy"), "cooled: load 1/s")
}
