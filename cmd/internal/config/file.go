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

// loadFile returns the file's settings for cmd, in the order of their ranks.
func loadFile(path string, cmd *cobra.Command) (values []setting, warnings []string, _ error) {
	text, err := parse.File(path, maxFileBytes)
	if err != nil {
		return nil, nil, err
	}
	if values, err = parseFile(text, cmd); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	for i := range values {
		values[i].source = path + ": " + values[i].source
	}
	warnings, err = warningsOf(path, text, values)
	return values, warnings, err
}

func parseFile(file []byte, cmd *cobra.Command) ([]setting, error) {
	text, err := parse.YAML(file)
	if err != nil {
		return nil, err
	}
	var document yaml.Node
	if err := yaml.Unmarshal(text, &document); err != nil || len(document.Content) == 0 {
		return nil, err
	}
	all := sections{}
	if err := all.read(document.Content[0], cmd.Root(), cmd); err != nil {
		return nil, err
	}
	var values []setting
	seen := map[string]bool{} // a null hides the keys further out too
	for owner, rank := cmd, rankOwnSection; owner != nil; owner, rank = owner.Parent(), rank+1 {
		for _, name := range slices.Sorted(maps.Keys(all[owner])) {
			own, flag := owner.Flags().Lookup(name), cmd.Flags().Lookup(name)
			if seen[name] || flag == nil || owner != cmd && own != nil && hasAnnotation(own, notInherited) {
				continue
			}
			seen[name] = true
			node := all[owner][name]
			s := setting{name: name, source: fmt.Sprint("line ", node.Line), rank: rank, isShared: !owner.HasParent()}
			var given bool
			s.value, given, err = flagValueText(resolveAlias(&node), flag)
			if err == nil && s.isShared {
				s.value, err = roleDirectory(flag, s.value)
			}
			if err != nil {
				return nil, fmt.Errorf("%s: %s: %w", s.source, name, err)
			}
			if given {
				values = append(values, s)
			}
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

// sections has the keys of the file by the command whose section they are in. The top level is that of the root.
type sections map[*cobra.Command]map[string]yaml.Node

// read adds the section of owner, and the sections in it that concern cmd. "bench run" may be one key, or "run" in
// "bench". read rejects keys that neither owner nor a command below it knows, so that a misspelt key does not leave its
// flag at the default unnoticed.
func (s sections) read(mapping *yaml.Node, owner, cmd *cobra.Command) error {
	keys, err := keysOf(mapping)
	if err != nil {
		return err
	}
	if s[owner] == nil {
		s[owner] = make(map[string]yaml.Node)
	}
	commands, flags := knownNames(owner)
	for _, name := range slices.Sorted(maps.Keys(keys)) {
		node := keys[name]
		_, twice := s[owner][name]
		switch target := resolveAlias(&node); {
		case commands[name] && (target.Kind == yaml.MappingNode || isNull(target)):
			for c := cmd; c != owner; c = c.Parent() {
				if commandName(owner, c) != name {
					continue
				}
				if err := s.read(target, c, cmd); err != nil {
					return err
				}
			}
		case !flags[name]:
			return fmt.Errorf("line %d: %w", node.Line, unknownKeyError(name, owner, cmd))
		case owner == cmd && owner.HasParent() && cmd.Flags().Lookup(name) == nil:
			return fmt.Errorf("line %d: %s has no flag --%s: move the key into the section of its subcommand",
				node.Line, commandName(owner.Root(), owner), name)
		case twice:
			return fmt.Errorf("line %d: %s is given twice", node.Line, name)
		default:
			s[owner][name] = node
		}
	}
	return nil
}

func unknownKeyError(name string, owner, cmd *cobra.Command) error {
	if f := cmd.Flags().Lookup(name); f != nil && hasAnnotation(f, commandLineOnly) {
		return fmt.Errorf("only the command line can set --%s", name)
	}
	commands, flags := knownNames(owner)
	all := append(slices.Sorted(maps.Keys(flags)), slices.Sorted(maps.Keys(commands))...)
	hint := DidYouMean(SimilarNames(name, all))
	if owner.HasParent() {
		return fmt.Errorf("%s has no flag --%s%s", commandName(owner.Root(), owner), name, hint)
	}
	return fmt.Errorf("%q is neither a flag nor a command%s", name, hint)
}

// commandName returns the path of cmd below one of its parents, such as "node" or "bench run" below the root.
func commandName(parent, cmd *cobra.Command) string {
	return strings.TrimSpace(strings.TrimPrefix(cmd.CommandPath(), parent.CommandPath()))
}

// knownNames returns the names of all commands below root, and of all flags that a file may set for them or for root.
func knownNames(root *cobra.Command) (commands, flags map[string]bool) {
	commands, flags = make(map[string]bool), make(map[string]bool)
	add := func(f *pflag.Flag) {
		if f.Name != FileFlag && f.Name != "help" && !hasAnnotation(f, commandLineOnly) {
			flags[f.Name] = true
		}
	}
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		c.Flags().VisitAll(add)
		c.PersistentFlags().VisitAll(add)
		for _, sub := range c.Commands() {
			commands[commandName(root, sub)] = true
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
