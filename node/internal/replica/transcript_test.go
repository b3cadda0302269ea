package replica

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/golden"
	"github.com/kringdb/kring/ring"
)

// TestTranscripts runs the commands of each transcript, and compares what the nodes do with its indented lines.
// README.md explains the notation.
func TestTranscripts(t *testing.T) {
	golden.Scripts(t, "testdata/*.txt", func(t *testing.T, out *strings.Builder) func(string) {
		s := newTranscript(t, out)
		return func(command string) {
			s.run(strings.Fields(command))
			s.settle()
		}
	})
}

// transcript writes down what the nodes of a rig do. A nil transcript writes nothing.
type transcript struct {
	*rig
	text   *strings.Builder
	began  Time
	config ring.Partition      // the newest decision of the coordinators
	shown  map[*rigNode]string // the role in which each node was last shown
}

func newTranscript(t *testing.T, out *strings.Builder) *transcript {
	r := openedWithMinInSync(t)
	r.pass(time.Second) // beacons bring the commit point to the followers
	r.transcript = &transcript{rig: r, text: out, began: r.now, config: r.partition(1, 0), shown: map[*rigNode]string{}}
	for _, n := range r.nodes {
		r.transcript.shown[n] = n.core.partitions[0].role.String()
	}
	return r.transcript
}

// index returns the position of a node, such as 0 for n1.
func (s *transcript) index(name string) int {
	i := slices.IndexFunc(s.nodes, func(n *rigNode) bool { return string(n.replica.Node) == name })
	require.GreaterOrEqual(s.t, i, 0, "there is no node %s", name)
	return i
}

// run carries out one command. All but wait name a node first.
func (s *transcript) run(words []string) {
	if words[0] == "wait" {
		d, err := time.ParseDuration(words[1])
		require.NoError(s.t, err)
		s.pass(d)
		return
	}
	s.now++ // a read at the very time of an opening may be from before it
	i := s.index(words[1])
	n := s.nodes[i]
	p := n.core.partitions[0]
	switch words[0] {
	case "put":
		s.put(i, "put "+words[2], words[2], p.config.Epoch, nil)
	case "get":
		s.say(n, "get: %s", s.get(i, "get", p.config.Epoch))
	case "get-near":
		s.say(n, "near get %s: %s", words[2], s.getNear(i, words[2]))
	case "remove":
		s.decide(withDemoted(s.config.Clone(), n.replica))
	case "stall-disk", "resume-disk":
		n.unsynced = words[0] == "stall-disk"
	case "cut-off":
		s.isolate(words[1])
	case "reconnect":
		maps.DeleteFunc(s.cut, func(link string, _ bool) bool { return strings.Contains(link, words[1]) })
	case "end-leases":
		for m := range p.members {
			p.members[m].leaseUntil = 0
		}
	case "restart":
		n.disk.crash0()
		s.start(i)
		s.configure(s.config, i)
	case "hand-over":
		n.core.Step(s.now, &Release{Epoch: p.config.Epoch, To: s.nodes[s.index(words[2])].replica})
	case "accept":
		require.NotEmpty(s.t, n.changes)
		s.decide(n.changes[len(n.changes)-1].Desired)
	case "promote":
		next := s.config.Clone()
		if old := next.Primary; old != n.replica {
			next.InSync = slices.DeleteFunc(next.InSync, func(r ring.Replica) bool { return r == old })
			next.Primary, next.Joining = n.replica, append(next.Joining, old)
		}
		s.decide(next)
	default:
		s.t.Fatalf("unknown command %s", words[0])
	}
}

// decide plays the coordinators. Nodes that are cut off do not learn of the decision.
func (s *transcript) decide(next ring.Partition) {
	next.Epoch = s.config.Epoch + 1
	s.config = next
	s.line("coordinators decide " + describePartition(&next))
	for i, n := range s.nodes {
		if !s.cut[string(next.Primary.Node+"→"+n.replica.Node)] {
			s.configure(next, i)
		}
	}
}

// onlyInSimulator removes what only the simulator's runs need: the partition, request numbers, and the version of a read.
var onlyInSimulator = strings.NewReplacer("p0 ", "", " by op 0", "", " version 0", "")

func (s *transcript) line(text string) {
	fmt.Fprintf(s.text, "  %4d ms  %s\n", time.Duration(s.now-s.began).Milliseconds(), onlyInSimulator.Replace(text))
}

func (s *transcript) say(n *rigNode, format string, args ...any) {
	if s != nil {
		s.line(string(n.replica.Node) + " " + fmt.Sprintf(format, args...))
	}
}

func (s *transcript) output(n *rigNode) {
	if s == nil {
		return
	}
	if role := n.core.partitions[0].role.String(); role != s.shown[n] {
		s.shown[n] = role
		s.say(n, "role: %s", role)
	}
	o := &n.core.Out
	for i := range o.Records {
		s.say(n, "logs %s", describeRecord(&o.Records[i]))
	}
	for i := range o.Answers {
		s.say(n, "answers %v: %s", o.Answers[i].Token, verdict(&o.Answers[i]))
	}
	for i := range o.Changes {
		s.say(n, "requests a change of %s", strings.Replace(describePartition(&o.Changes[i].Desired), " primary", ": primary", 1))
	}
}

// frame shows a frame that arrives, without its beacons.
func (s *transcript) frame(from *rigNode, to ring.Replica, f *Frame) {
	if s == nil || len(f.Appends)+len(f.Acks) == 0 && f.NearRequest == nil && f.NearGrant == nil {
		return
	}
	text := describeFrame(&Frame{Appends: f.Appends, Acks: f.Acks, NearRequest: f.NearRequest, NearGrant: f.NearGrant})
	if len(f.Appends) > 0 && f.Appends[0].AskEnd {
		text += ", where does your log end?"
	}
	if len(f.Acks) > 0 && f.Acks[0].TellsEnd {
		text += fmt.Sprintf(", my log ends at %d@%v", f.Acks[0].EndSeq, f.Acks[0].EndEpoch)
	}
	s.say(from, "→ %s %s", to.Node, text)
}
