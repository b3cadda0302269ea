package client

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/golden"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const hubNotation = `# "follow p1 after 2" asks for a live run whenever partition 1 has new entries. "read" asks for old entries once.
# "p1 (2, 4]: a1@3" is a run with entries 3 and 4, of which entry 3 changes the watched key a1. "g" is the hub's generation.
`

func (w *hubWorld) note(format string, args ...any) {
	if w.transcript != nil {
		fmt.Fprintf(w.transcript, format+"\n", args...)
	}
}

func describeSeq(seq uint64) string {
	if seq == unknownSeq {
		return "its end"
	}
	return fmt.Sprint(seq)
}

func (w *hubWorld) recordRequest(n *hubNode, req *kringv1.FeedRequest) {
	if w.transcript == nil {
		return
	}
	var parts []string
	if len(req.Add)+len(req.Remove) > 0 {
		parts = append(parts, fmt.Sprintf("filters +%d -%d", len(req.Add), len(req.Remove)))
	}
	for _, p := range req.Unfollow {
		parts = append(parts, fmt.Sprintf("unfollow p%d", p))
	}
	for _, at := range req.Follow {
		parts = append(parts, fmt.Sprintf("follow p%d after %s", at.Partition, describeSeq(at.Seq)))
	}
	for _, at := range req.Read {
		parts = append(parts, fmt.Sprintf("read p%d after %d", at.Partition, at.Seq))
	}
	w.note("hub -> %s  g%d  %s", n.id, req.Number, strings.Join(parts, ", "))
}

func (w *hubWorld) recordResponse(n *hubNode, resp *kringv1.FeedResponse) {
	if w.transcript == nil {
		return
	}
	for _, run := range resp.Runs {
		text := fmt.Sprintf("(%d, %d]:", run.After, run.Through)
		if run.Missing {
			text = fmt.Sprintf("after %d: missing", run.After)
		}
		for _, c := range run.Changes {
			text += fmt.Sprintf(" %s@%d", c.Item.Key, c.Item.Version)
		}
		w.note("%s -> hub  g%d  %s p%d %s", n.id, resp.Number, map[bool]string{false: "live", true: "read"}[resp.Read], run.Partition,
			strings.TrimSuffix(text, ":"))
	}
}

func (w *hubWorld) recordChange(i int, c *Change) {
	switch left := w.watches[i].removeReason; {
	case c.Kind == ChangePut:
		w.note("    watch %d gets %s@%d", i, c.Key, c.Version)
	case c.Kind != 0:
		w.note("    watch %d gets %s", i, c.Kind)
	case errors.Is(left, errWatchReset):
		w.note("    watch %d gets reset, and begins again with the present state", i)
	case left != nil:
		w.note("    watch %d has left, and enters again at its position", i)
	}
}

// story is a scenario in which one key, a1, is written and watched.
type story struct{ *hubWorld }

var storyPartition = ring.PartitionOf([]byte("a1"), hubPartitions)

func (s story) say(text string) { s.note("\n# %s", text) }

// write adds entries that both nodes have applied.
func (s story) write(count int) {
	for range count {
		s.logs[storyPartition] = append(s.logs[storyPartition], "a1")
	}
	for _, n := range s.nodes {
		n.applied[storyPartition] += uint64(count)
	}
}

func (s story) watch(back int) { s.watches = append(s.watches, s.begin(OneKey([]byte("a1")), back)) }

// settle delivers all messages.
func (s story) settle() {
	for range 20 {
		for _, n := range s.nodes {
			s.exchange(n, false)
			s.serve(n, true)
			for len(n.responses) > 0 && s.hub.feeds[n.id] != nil {
				s.exchange(n, true)
			}
		}
		for i := range s.watches {
			s.consume(i)
		}
	}
}

func TestHubTranscripts(t *testing.T) {
	for name, tell := range map[string]func(story){
		"1-catch-up": func(s story) {
			s.write(4)
			s.say("The log has 4 entries. Watch 0 begins at its end, and is in step after the first live run.")
			s.watch(0)
			s.settle()
			s.say("Watch 1 begins at position 0, so it has a lag. Meanwhile entry 5 is written: only watch 0 gets it live.")
			s.watch(4)
			s.write(1)
			s.settle()
			s.say("Both are in step, and share entry 6.")
			s.write(1)
			s.settle()
		},
		"2-failover": func(s story) {
			s.say("A watch is in step at the primary n0.")
			s.watch(0)
			s.settle()
			s.say("n0 has sent entry 1, but that response is late. n1 becomes the primary, and entry 2 is written.")
			s.write(1)
			s.serve(s.nodes[0], true)
			s.hub.applyMap(hubTable(func() int { return 1 }))
			s.write(1)
			s.note("# The hub ignores the late run, and follows n1 from the position of the watch. Each entry arrives once.")
			s.settle()
		},
		"3-reset": func(s story) {
			s.write(3)
			s.nodes[0].trim[storyPartition] = 2
			s.say("The primary n0 has discarded entries 1 and 2. A watch resumes at position 0: the follower n1 still has them.")
			s.watch(3)
			s.settle()
			s.nodes[1].trim[storyPartition] = 2
			s.say("Now n1 has discarded them too. Another watch at position 0 gets reset, because no in-sync replica has them.")
			s.watch(3)
			s.settle()
		},
	} {
		s := story{newHubWorld(0)}
		s.transcript = &strings.Builder{}
		s.transcript.WriteString(hubNotation)
		tell(s)
		require.NoError(t, s.failure, name)
		golden.Compare(t, "testdata/hub/"+name+".txt", s.transcript.String())
	}
}

func TestHubSeedsReplayExactly(t *testing.T) {
	for seed := range uint64(40) {
		var transcripts [2]strings.Builder
		for i := range transcripts {
			w := newHubWorld(seed)
			w.transcript = &transcripts[i]
			require.NoError(t, w.run(seed))
		}
		require.Equal(t, transcripts[0].String(), transcripts[1].String(), "seed %d", seed)
	}
}
