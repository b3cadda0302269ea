package scenarios

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/internal/parse"
)

// file is a Scenario in its YAML form. Numbers and times have the formats of package parse.
type file struct {
	Name    string `yaml:"name"`
	About   string `yaml:"about"`
	Cluster struct {
		Coordinators integer `yaml:"coordinators"`
		Nodes        integer `yaml:"nodes"`
		Gateways     integer `yaml:"gateways"`
	} `yaml:"cluster"`
	Load struct {
		Workload     string             `yaml:"workload"`
		Distribution bench.Distribution `yaml:"distribution"`
		Keys         natural            `yaml:"keys"`
		ValueSize    string             `yaml:"value_size"`
		Rate         fraction           `yaml:"rate"`
		Seed         natural            `yaml:"seed"`
	} `yaml:"load"`
	Duration span   `yaml:"duration"`
	Settle   span   `yaml:"settle"`
	Events   Events `yaml:"events"`
}

type (
	integer  int
	natural  uint64
	fraction float64
	span     time.Duration
)

func (v *integer) UnmarshalYAML(node *yaml.Node) error {
	return read(node, v, func(s string) (integer, error) { n, err := parse.Int(s, 32); return integer(n), err })
}

func (v *natural) UnmarshalYAML(node *yaml.Node) error {
	return read(node, v, func(s string) (natural, error) { n, err := parse.Uint(s, 64); return natural(n), err })
}

func (v *fraction) UnmarshalYAML(node *yaml.Node) error {
	return read(node, v, func(s string) (fraction, error) { f, err := parse.Float(s); return fraction(f), err })
}

func (v *span) UnmarshalYAML(node *yaml.Node) error {
	return read(node, v, func(s string) (span, error) { d, err := parse.Duration(s); return span(d), err })
}

func read[T any](node *yaml.Node, into *T, from func(string) (T, error)) error {
	v, err := from(node.Value)
	if err != nil {
		return fmt.Errorf("line %d: %q: %w", node.Line, node.Value, err)
	}
	*into = v
	return nil
}

// Parse reads a scenario and fills in the defaults.
func Parse(r io.Reader) (*Scenario, error) {
	text, err := io.ReadAll(r)
	if err == nil {
		text, err = parse.YAML(text)
	}
	if err != nil {
		return nil, fmt.Errorf("scenario: %w", err)
	}
	f := defaults()
	d := yaml.NewDecoder(bytes.NewReader(text))
	d.KnownFields(true)
	if err := d.Decode(f); err != nil {
		return nil, fmt.Errorf("scenario: %w", plainly(err))
	}
	s := f.scenario()
	return s, s.validate()
}

func defaults() *file {
	f := &file{Settle: span(2 * time.Minute)}
	f.Cluster.Coordinators, f.Cluster.Nodes, f.Cluster.Gateways = 3, 3, 2
	f.Load.Workload, f.Load.Keys, f.Load.ValueSize, f.Load.Rate, f.Load.Seed = "a", 20_000, "1024", 300, 1
	return f
}

func (f *file) scenario() *Scenario {
	return &Scenario{
		Name: f.Name, About: f.About, Duration: time.Duration(f.Duration), Settle: time.Duration(f.Settle), Events: f.Events,
		Cluster: Size{Coordinators: int(f.Cluster.Coordinators), Nodes: int(f.Cluster.Nodes), Gateways: int(f.Cluster.Gateways)},
		Load: Load{
			Workload: f.Load.Workload, Distribution: f.Load.Distribution, Keys: uint64(f.Load.Keys), ValueSize: f.Load.ValueSize,
			Rate: float64(f.Load.Rate), Seed: uint64(f.Load.Seed),
		},
	}
}

var unknownField = regexp.MustCompile(`field (\S+) not found in type \S+`)

// plainly removes the names of Go types from an error.
func plainly(err error) error {
	var wrong *yaml.TypeError
	if !errors.As(err, &wrong) {
		return err
	}
	problems := make([]error, len(wrong.Errors))
	for i, text := range wrong.Errors {
		problems[i] = errors.New(unknownField.ReplaceAllString(text, `"$1" is no setting of a scenario`))
	}
	return errors.Join(problems...)
}
