package e2e

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring"
)

const storyPartitions = 16

// TestHeadlinesAreTrue kills each number of nodes in clusters of 1 to 5 nodes. The page must tell how many partitions refuse
// the writes of a client, and how many copies the cluster has. The page is also asked with its clock minutes and hours later.
func TestHeadlinesAreTrue(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	page := browser.Open(t)
	for nodes := 1; nodes <= 5; nodes++ {
		t.Run(fmt.Sprintf("%d nodes", nodes), func(t *testing.T) {
			data := t.TempDir()
			layout, err := local.NewTopology(local.TopologySpec{
				Dir: data, Coordinators: 1, Nodes: nodes, Gateways: 1, Partitions: storyPartitions, OutAfter: 3 * time.Second,
			})
			require.NoError(t, err)
			require.NoError(t, layout.Save(data))
			d := openDashboard(t, page, startDev(t, "--data", data))
			for down := 1; down <= nodes; down++ {
				d.dev.ok(t, "dev", local.ActionKill, "n"+strconv.Itoa(down))
				d.awaitTrueStory(t, nodes, down, int(layout.Replicas))
			}
		})
	}
}

// awaitTrueStory waits until the cluster has repaired what it can, and the page agrees with a client.
func (d *dashboard) awaitTrueStory(t *testing.T, nodes, down, replicas int) {
	t.Helper()
	var last string
	defer func() { t.Logf("%d down: %s", down, last) }()
	await.Until(t, "the page tells what clients get", func() bool {
		var stories []string
		d.Eval(`Promise.all([import('/dashboard/story.js'), import('/dashboard/feed.js')]).then(([{ story }, { state, now }]) =>
			[0, 15 * 6e4, 5 * 36e5].map(later => story({ ...state, at: state.at + later }, now() + later, false))
				.map(s => s.title + ' | ' + s.text))`, &stories)
		refused := d.refusedPartitions(t)
		last = fmt.Sprintf("%d refuse; %s", refused, stories[0])
		var want string
		switch up := nodes - down; {
		case refused == storyPartitions:
			want = `No partition serves`
		case refused > 0:
			want = fmt.Sprintf(`%d of %d partitions cannot serve`, refused, storyPartitions)
		case up >= replicas:
			want = `No copy is missing`
		default:
			want = fmt.Sprintf(`Every key still answers \| Every partition has %d of %d copies\. One more failure can stop keys\. .* cannot hold`, up, replicas)
		}
		who := map[int]string{1: "n1 is", 2: "n1 and n2 are", 3: "n1, n2 and n3 are", 4: "n1, n2, n3 and n4 are", 5: "n1, n2, n3 and 2 more are"}[down]
		for _, story := range stories {
			if !regexp.MustCompile(`^` + who + ` down\. ` + want).MatchString(story) {
				return false
			}
		}
		return strings.HasPrefix(stories[0], d.Text("#story h1"))
	})
}

// refusedPartitions writes a key of each partition, and counts the failures.
func (d *dashboard) refusedPartitions(t *testing.T) int {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	var refused atomic.Int32
	var writes sync.WaitGroup
	for i, seen := 0, map[ring.PartitionID]bool{}; len(seen) < storyPartitions; i++ {
		key := []byte("k" + strconv.Itoa(i))
		if p := ring.PartitionOf(key, storyPartitions); !seen[p] {
			seen[p] = true
			writes.Go(func() {
				answer, err := d.rest.Do(ctx, rest.Request{Method: http.MethodPut, Path: rest.KeyPath(key), Body: key})
				if err != nil || answer.Body.Close() != nil {
					refused.Add(1)
				}
			})
		}
	}
	writes.Wait()
	return int(refused.Load())
}
