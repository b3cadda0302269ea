package scenarios

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/internal/parse"
)

// scenarioFile is a Scenario in its YAML form. Numbers and times have the formats of package parse.
type scenarioFile struct {
	Name    string `yaml:"name"`
	About   string `yaml:"about"`
	Cluster struct {
		Coordinators yamlInt `yaml:"coordinators"`
		Nodes        yamlInt `yaml:"nodes"`
		Gateways     yamlInt `yaml:"gateways"`
	} `yaml:"cluster"`
	Load struct {
		Workload     yamlWorkload       `yaml:"workload"`
		Distribution bench.Distribution `yaml:"distribution"`
		Keys         yamlUint           `yaml:"keys"`
		ValueSize    string             `yaml:"value_size"`
		Rate         yamlFloat          `yaml:"rate"`
		Seed         yamlUint           `yaml:"seed"`
	} `yaml:"load"`
	Duration yamlDuration `yaml:"duration"`
	Settle   yamlDuration `yaml:"settle"`
	Events   Events       `yaml:"events"`
}

type (
	yamlWorkload string
	yamlInt      int
	yamlUint     uint64
	yamlFloat    float64
	yamlDuration time.Duration
)

// UnmarshalYAML accepts the text of --workload, a list of its items, or a mapping from operations to weights.
func (w *yamlWorkload) UnmarshalYAML(node *yaml.Node) error {
	var text strings.Builder
	text.WriteString(node.Value)
	for i, item := range node.Content {
		switch {
		case item.Kind != yaml.ScalarNode:
			return fmt.Errorf("line %d: write a mix as {get: 80, put: 20}", item.Line)
		case node.Kind == yaml.MappingNode && i%2 == 1:
			text.WriteByte('=')
		case i > 0:
			text.WriteByte(',')
		}
		text.WriteString(item.Value)
	}
	*w = yamlWorkload(text.String())
	return nil
}

func (i *yamlInt) UnmarshalYAML(node *yaml.Node) error {
	return decodeScalar(node, i, func(s string) (yamlInt, error) { n, err := parse.Int(s, 32); return yamlInt(n), err })
}

func (u *yamlUint) UnmarshalYAML(node *yaml.Node) error {
	return decodeScalar(node, u, func(s string) (yamlUint, error) { n, err := parse.Uint(s, 64); return yamlUint(n), err })
}

func (y *yamlFloat) UnmarshalYAML(node *yaml.Node) error {
	return decodeScalar(node, y, func(s string) (yamlFloat, error) { f, err := parse.Float(s); return yamlFloat(f), err })
}

func (y *yamlDuration) UnmarshalYAML(node *yaml.Node) error {
	return decodeScalar(node, y, func(s string) (yamlDuration, error) { d, err := parse.Duration(s); return yamlDuration(d), err })
}

func decodeScalar[T any](node *yaml.Node, into *T, from func(string) (T, error)) error {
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
	f := defaultScenarioFile()
	d := yaml.NewDecoder(bytes.NewReader(text))
	d.KnownFields(true)
	if err := d.Decode(f); err != nil {
		return nil, fmt.Errorf("scenario: %w", withoutGoTypeNames(err))
	}
	s := f.scenario()
	return s, s.validate()
}

func defaultScenarioFile() *scenarioFile {
	f := &scenarioFile{Settle: yamlDuration(2 * time.Minute)}
	f.Cluster.Coordinators, f.Cluster.Nodes, f.Cluster.Gateways = 3, 3, 2
	f.Load.Workload, f.Load.Keys, f.Load.ValueSize, f.Load.Rate, f.Load.Seed = "a", 20_000, "1024", 300, 1
	return f
}

func (f *scenarioFile) scenario() *Scenario {
	return &Scenario{
		Name: f.Name, About: f.About, Duration: time.Duration(f.Duration), Settle: time.Duration(f.Settle), Events: f.Events,
		Cluster: Size{Coordinators: int(f.Cluster.Coordinators), Nodes: int(f.Cluster.Nodes), Gateways: int(f.Cluster.Gateways)},
		Load: Load{
			Workload: string(f.Load.Workload), Distribution: f.Load.Distribution, Keys: uint64(f.Load.Keys),
			ValueSize: f.Load.ValueSize, Rate: float64(f.Load.Rate), Seed: uint64(f.Load.Seed),
		},
	}
}

var unknownFieldPattern = regexp.MustCompile(`field (\S+) not found in type \S+`)

// withoutGoTypeNames removes the names of Go types from an error.
func withoutGoTypeNames(err error) error {
	var wrong *yaml.TypeError
	if !errors.As(err, &wrong) {
		return err
	}
	problems := make([]error, len(wrong.Errors))
	for i, text := range wrong.Errors {
		problems[i] = errors.New(unknownFieldPattern.ReplaceAllString(text, `"$1" is no setting of a scenario`))
	}
	return errors.Join(problems...)
}
