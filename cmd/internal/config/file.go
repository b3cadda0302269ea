package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/kringdb/kring/internal/parse"
)

// maxFileBytes limits the size of the file. A larger file is not a configuration.
const maxFileBytes = 1 << 20

// fileSetting is one setting from the file.
type fileSetting struct {
	name, value string
	line        int
}

// loadFile returns the file's settings for cmd. The command's own section takes precedence over the top level.
func loadFile(path string, cmd *cobra.Command) (values []fileSetting, warnings []string, _ error) {
	text, err := parse.File(path, maxFileBytes)
	if err != nil {
		return nil, nil, err
	}
	if values, err = parseFile(text, cmd); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	warnings, err = warningsOf(path, text, values)
	return values, warnings, err
}

func parseFile(file []byte, cmd *cobra.Command) ([]fileSetting, error) {
	text, err := parse.YAML(file)
	if err != nil {
		return nil, err
	}
	var document yaml.Node
	if err := yaml.Unmarshal(text, &document); err != nil || len(document.Content) == 0 {
		return nil, err
	}
	top, err := keysOf(document.Content[0])
	if err != nil {
		return nil, err
	}
	section, rest, err := splitSections(top, cmd)
	if err != nil {
		return nil, err
	}
	for name := range section { // a null in the section overrides the top level too
		delete(rest, name)
	}
	var values []fileSetting
	for i, part := range []map[string]yaml.Node{section, rest} {
		for _, name := range slices.Sorted(maps.Keys(part)) {
			node := part[name]
			text, given, err := flagValueText(resolveAlias(&node), cmd.Flags().Lookup(name))
			if err != nil {
				return nil, fmt.Errorf("line %d: %s: %w", node.Line, name, err)
			}
			if !given {
				continue
			}
			if i > 0 { // it applies to several commands
				if text, err = roleDirectory(cmd.Flags().Lookup(name), text); err != nil {
					return nil, fmt.Errorf("line %d: %s: %w", node.Line, name, err)
				}
			}
			values = append(values, fileSetting{name, text, node.Line})
		}
	}
	return values, nil
}

// resolveAlias follows an alias (*name) to its anchor (&name).
func resolveAlias(node *yaml.Node) *yaml.Node {
	if node.Kind == yaml.AliasNode {
		return node.Alias
	}
	return node
}

// isNull reports whether node is null. The quoted word "null" is a value.
func isNull(node *yaml.Node) bool { return node.Kind == yaml.ScalarNode && node.ShortTag() == "!!null" }

// keysOf returns the settings of a mapping by the names of their flags: log_format becomes log-format.
func keysOf(node *yaml.Node) (map[string]yaml.Node, error) {
	node = resolveAlias(node)
	if isNull(node) { // no keys: nothing, or only comments
		return nil, nil
	}
	if node.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("line %d: write settings as lines such as id: n1, with a blank behind the colon", node.Line)
	}
	out := make(map[string]yaml.Node, len(node.Content)/2)
	var merged []*yaml.Node
	for i := 0; i+1 < len(node.Content); i += 2 {
		name, value := node.Content[i], node.Content[i+1]
		if name.ShortTag() == "!!merge" {
			merged = append(merged, value)
			continue
		}
		if name = resolveAlias(name); name.Kind != yaml.ScalarNode {
			return nil, fmt.Errorf("line %d: the name of a setting must be text", name.Line)
		}
		key := flagName(name.Value)
		if _, twice := out[key]; twice {
			return nil, fmt.Errorf("line %d: %s is given twice", value.Line, key)
		}
		out[key] = *value
	}
	return out, applyMergeKeys(out, merged, map[*yaml.Node]bool{node: true})
}

// flagName returns the name of the flag that a key of the file sets.
func flagName(key string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimSpace(key)), "_", "-")
}

// applyMergeKeys adds the settings of the mappings that <<: names, unless out has them. seen has the mappings that are in out, so
// that one that contains itself does no harm.
func applyMergeKeys(out map[string]yaml.Node, from []*yaml.Node, seen map[*yaml.Node]bool) error {
	for _, node := range from {
		node = resolveAlias(node)
		if seen[node] {
			continue
		}
		seen[node] = true
		switch node.Kind {
		case yaml.SequenceNode:
			if err := applyMergeKeys(out, node.Content, seen); err != nil {
				return err
			}
		case yaml.MappingNode:
			var nested []*yaml.Node
			for i := 0; i+1 < len(node.Content); i += 2 {
				if name := node.Content[i]; name.ShortTag() == "!!merge" {
					nested = append(nested, node.Content[i+1])
				} else if _, given := out[flagName(name.Value)]; !given {
					out[flagName(name.Value)] = *node.Content[i+1]
				}
			}
			if err := applyMergeKeys(out, nested, seen); err != nil {
				return err
			}
		default:
			return fmt.Errorf("line %d: << takes the name of settings elsewhere in the file, such as *common", node.Line)
		}
	}
	return nil
}

// splitSections returns cmd's own section of the file, and the top-level keys for which cmd has a flag. It rejects keys that no
// command knows, so that a misspelt key does not leave its flag at the default unnoticed.
func splitSections(top map[string]yaml.Node, cmd *cobra.Command) (section, rest map[string]yaml.Node, err error) {
	commands, flags := knownNames(cmd.Root())
	rest = make(map[string]yaml.Node)
	for _, name := range slices.Sorted(maps.Keys(top)) {
		node := top[name]
		target := resolveAlias(&node)
		switch {
		case commands[name] && (target.Kind == yaml.MappingNode || isNull(target)):
			if name != commandName(cmd) {
				continue
			}
			if section, err = keysOf(target); err != nil {
				return nil, nil, err
			}
			for _, key := range slices.Sorted(maps.Keys(section)) {
				if !settable(cmd, key) {
					return nil, nil, fmt.Errorf("line %d: %s has no flag --%s%s", section[key].Line, name, key, DidYouMean(SimilarNames(key, flagNames(cmd))))
				}
			}
		case !flags[name]:
			all := append(slices.Sorted(maps.Keys(flags)), slices.Sorted(maps.Keys(commands))...)
			return nil, nil, fmt.Errorf("line %d: %q is neither a flag nor a command%s", node.Line, name, DidYouMean(SimilarNames(name, all)))
		case settable(cmd, name):
			rest[name] = node
		}
	}
	return section, rest, nil
}

func settable(cmd *cobra.Command, flag string) bool {
	return flag != FileFlag && flag != "help" && cmd.Flags().Lookup(flag) != nil
}

func flagNames(cmd *cobra.Command) []string {
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if settable(cmd, f.Name) {
			names = append(names, f.Name)
		}
	})
	return names
}

// commandName returns the command's path below the root, such as "node" or "bench run".
func commandName(cmd *cobra.Command) string {
	return strings.TrimSpace(strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()))
}

// knownNames returns the names of all commands, and of all flags that a file may set.
func knownNames(root *cobra.Command) (commands, flags map[string]bool) {
	commands, flags = make(map[string]bool), make(map[string]bool)
	add := func(f *pflag.Flag) {
		if f.Name != FileFlag && f.Name != "help" {
			flags[f.Name] = true
		}
	}
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		if name := commandName(c); name != "" {
			commands[name] = true
		}
		c.Flags().VisitAll(add)
		c.PersistentFlags().VisitAll(add)
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(root)
	return commands, flags
}

// flagValueText returns a node's value as text for a flag. given is false if the file leaves the flag at its default.
func flagValueText(node *yaml.Node, flag *pflag.Flag) (text string, given bool, err error) {
	switch node.Kind {
	case yaml.ScalarNode:
		if isNull(node) {
			return "", hasAnnotation(flag, emptyAnnotation), nil
		}
		if node.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) == 0 {
			return strings.TrimSpace(node.Value), true, nil // a block scalar ends with a line break
		}
		return node.Value, true, nil
	case yaml.SequenceNode:
		parts := make([]string, 0, len(node.Content))
		for _, item := range node.Content {
			item = resolveAlias(item)
			if item.Kind != yaml.ScalarNode {
				return "", false, fmt.Errorf("line %d: a list may hold plain values only; an address has no blank behind its colon", item.Line)
			}
			if !isNull(item) {
				parts = append(parts, item.Value)
			}
		}
		return strings.Join(parts, ","), true, nil
	}
	return "", false, errors.New("write a plain value or a list of them")
}
