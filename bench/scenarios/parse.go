package scenarios

import (
	"bytes"
	"cmp"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/internal/parse"
)

// Scenario describes a cluster, a load, and the events during the load.
type Scenario struct {
	Name     string        `yaml:"name" json:"name"`
	About    string        `yaml:"about" json:"about,omitempty"`
	Cluster  Size          `yaml:"cluster" json:"cluster"`
	Load     Load          `yaml:"load" json:"load"`
	Duration time.Duration `yaml:"duration" json:"duration_ns"`
	// Settle is the time that the cluster has after the load to become healthy. Default 2 minutes.
	Settle time.Duration `yaml:"settle" json:"settle_ns"`
	Events Events        `yaml:"events" json:"events"`
}

// Size is the number of members at the start.
type Size struct {
	Coordinators int `yaml:"coordinators" json:"coordinators"` // default 3
	Nodes        int `yaml:"nodes" json:"nodes"`               // default 3
	Gateways     int `yaml:"gateways" json:"gateways"`         // default 2
}

// Load describes the load, which is an open loop.
type Load struct {
	Workload     string             `yaml:"workload" json:"workload"` // default a
	Distribution bench.Distribution `yaml:"distribution" json:"distribution,omitempty"`
	Keys         uint64             `yaml:"keys" json:"keys"`             // default 20,000
	ValueSize    string             `yaml:"value_size" json:"value_size"` // default 1024; as bench.ParseSizes reads it
	Rate         float64            `yaml:"rate" json:"rate"`             // operations a second, default 300
	Seed         uint64             `yaml:"seed" json:"seed"`             // default 1
}

// Event is one action during the load.
type Event struct {
	At     time.Duration `json:"at_ns"` // time since the load began
	Verb   Verb          `json:"verb"`
	Target string        `json:"target,omitempty"` // a member, "coordinators", or empty
}

// Verb is the action of an event.
type Verb string

// The verbs.
const (
	AddNode Verb = "add node"        // start a new node
	Drain   Verb = "drain"           // move its copies to other nodes
	Remove  Verb = "remove"          // drain it, and remove it permanently
	Kill    Verb = "kill -9"         // SIGKILL
	Stop    Verb = "stop"            // SIGTERM, and wait until it has ended
	Start   Verb = "start"           // start a member that does not run
	Restart Verb = "restart"         // stop and start
	Pause   Verb = "pause"           // SIGSTOP
	Resume  Verb = "resume"          // SIGCONT
	Rolling Verb = "rolling restart" // restart all nodes in turn, each once the cluster is healthy
)

// AllCoordinators is a target of kill -9, stop and start.
const AllCoordinators = "coordinators"

func (e Event) String() string {
	if e.Target == "" {
		return string(e.Verb)
	}
	return string(e.Verb) + " " + e.Target
}

// Events are sorted by time.
type Events []Event

// UnmarshalYAML reads lines such as "20s: add node". A time may have a list of events, which run in the order of the
// file.
func (e *Events) UnmarshalYAML(node *yaml.Node) error {
	if node.Kind != yaml.MappingNode {
		return fmt.Errorf("line %d: events are lines such as 20s: add node", node.Line)
	}
	for i := 0; i+1 < len(node.Content); i += 2 {
		at, err := parse.Duration(node.Content[i].Value)
		if err != nil || at < 0 {
			return fmt.Errorf("line %d: %q is no time: write 20s or 1m30s", node.Content[i].Line, node.Content[i].Value)
		}
		actions := []*yaml.Node{node.Content[i+1]}
		if actions[0].Kind == yaml.SequenceNode {
			actions = actions[0].Content
		}
		for _, action := range actions {
			if err := e.add(at, action); err != nil {
				return fmt.Errorf("line %d: %w", action.Line, err)
			}
		}
	}
	slices.SortStableFunc(*e, func(a, b Event) int { return cmp.Compare(a.At, b.At) })
	return nil
}

// add reads one event, or several that are separated by commas, semicolons or line ends.
func (e *Events) add(at time.Duration, action *yaml.Node) error {
	texts := strings.FieldsFunc(action.Value, func(r rune) bool { return strings.ContainsRune(",;\n", r) })
	if len(texts) == 0 {
		texts = []string{action.Value}
	}
	for _, text := range texts {
		if strings.TrimSpace(text) == "" && len(texts) > 1 {
			continue
		}
		event, err := parseEvent(at, text)
		if err != nil {
			return err
		}
		*e = append(*e, event)
	}
	return nil
}

var (
	verbsWithoutTarget = []Verb{AddNode, Rolling}
	verbsWithTarget    = []Verb{Drain, Remove, Kill, Stop, Start, Restart, Pause, Resume}
	memberIDPattern    = regexp.MustCompile(`^[cng][0-9]+$`)
	nodeIDPattern      = regexp.MustCompile(`^n[0-9]+$`)
)

func parseEvent(at time.Duration, text string) (Event, error) {
	text = strings.Join(strings.Fields(text), " ")
	if slices.Contains(verbsWithoutTarget, Verb(text)) {
		return Event{At: at, Verb: Verb(text)}, nil
	}
	for _, verb := range verbsWithTarget {
		target, ok := strings.CutPrefix(text, string(verb)+" ")
		if !ok {
			continue
		}
		e := Event{at, verb, target}
		all := target == AllCoordinators && (verb == Kill || verb == Stop || verb == Start)
		switch {
		case (verb == Drain || verb == Remove) && !nodeIDPattern.MatchString(target):
			return e, fmt.Errorf("%q: %s takes a node, such as n2", text, verb)
		case !all && !memberIDPattern.MatchString(target):
			return e, fmt.Errorf("%q: write a member such as n2, c1 or g1; kill -9, stop and start take coordinators too", text)
		}
		return e, nil
	}
	return Event{}, fmt.Errorf("%q is nothing that can be done: write add node, rolling restart, or one of drain, remove, kill -9, stop, start, "+
		"restart, pause, resume and a member", text)
}

func (s *Scenario) validate() error {
	switch {
	case s.Name == "":
		return errors.New("a scenario needs a name")
	case s.Duration <= 0:
		return errors.New("a scenario needs a duration, such as 90s")
	case !(s.Load.Rate > 0):
		return errors.New("the load of a scenario is an open loop: its rate must be above 0")
	case s.Cluster.Coordinators < 1 || s.Cluster.Nodes < 1 || s.Cluster.Gateways < 1 || s.Settle < 0:
		return errors.New("a scenario needs at least one coordinator, node and gateway, and no negative times")
	}
	for _, e := range s.Events {
		if e.At >= s.Duration {
			return fmt.Errorf("%s at %v is not within the duration, %v", e, e.At, s.Duration)
		}
	}
	if _, err := bench.ParseSizes(s.Load.ValueSize); err != nil {
		return fmt.Errorf("scenario: %w", err)
	}
	l := &s.Load
	mix := bench.MixConfig{Workload: l.Workload, Keys: bench.Keys{Count: l.Keys}, Distribution: l.Distribution}
	if _, err := bench.NewMix(mix); err != nil {
		return fmt.Errorf("scenario: %w", err)
	}
	return nil
}

// Added returns the number of nodes that the scenario adds.
func (s *Scenario) Added() (n int) {
	for _, e := range s.Events {
		if e.Verb == AddNode {
			n++
		}
	}
	return n
}

//go:embed *.yaml
var builtinScenarios embed.FS

const fileExtension = ".yaml"

// Names returns the names of the built-in scenarios.
func Names() []string {
	files, err := fs.Glob(builtinScenarios, "*"+fileExtension)
	if err != nil {
		panic(err) // the pattern is wrong
	}
	for i := range files {
		files[i] = strings.TrimSuffix(files[i], fileExtension)
	}
	return files
}

// Open reads the built-in scenario with that name, or otherwise the file.
func Open(name string) (*Scenario, error) {
	text, err := Text(name)
	if err != nil {
		return nil, err
	}
	s, err := Parse(bytes.NewReader(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return s, nil
}

// Text returns the text of the built-in scenario with that name, or otherwise of the file.
func Text(name string) ([]byte, error) {
	if slices.Contains(Names(), name) {
		return builtinScenarios.ReadFile(name + fileExtension)
	}
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, fmt.Errorf("no ready scenario (%s), and no file: %w", strings.Join(Names(), ", "), err)
	}
	return text, nil
}
