package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

const (
	replacesAnnotation = "kring-replaces"
	requiresAnnotation = "kring-requires"
)

// Replace declares that the flag name cannot be combined with the others. If name comes from a source of higher
// precedence, Apply drops the others. Otherwise it fails.
func Replace(flags *pflag.FlagSet, name string, others ...string) {
	addAnnotation(flags.Lookup(name), replacesAnnotation, others...)
}

// Exclude declares that each of the flags replaces the others.
func Exclude(flags *pflag.FlagSet, names ...string) {
	for i, name := range names {
		Replace(flags, name, slices.Concat(names[:i], names[i+1:])...)
	}
}

// Require declares that the flags have an effect only in one of some modes. A mode is a flag, such as "sweep", or a
// flag with its value, such as "target client". Outside these modes Apply refuses the flags, unless a source of higher
// precedence has chosen the mode. If they are shared, it only warns.
func Require(flags *pflag.FlagSet, modes []string, names ...string) {
	for _, name := range names {
		addAnnotation(flags.Lookup(name), requiresAnnotation, modes...)
	}
}

// isOn reports whether a flag is set to something. --sweep=false replaces nothing and requires nothing.
func (a *applier) isOn(name string) bool {
	f := a.flags.Lookup(name)
	return f.Changed && !slices.Contains([]string{"false", "", "[]"}, f.Value.String())
}

// isReplaced reports whether a flag from a source of higher precedence replaces s.
func (a *applier) isReplaced(s setting) bool {
	for name, other := range a.given {
		if other.rank < s.rank && a.isOn(name) &&
			slices.Contains(a.flags.Lookup(name).Annotations[replacesAnnotation], s.name) {
			return true
		}
	}
	return false
}

// checkRelations returns an error for the first setting that contradicts another one, or that has no effect.
func (a *applier) checkRelations() (warnings []string, _ error) {
	for _, name := range slices.Sorted(maps.Keys(a.given)) {
		if !a.isOn(name) {
			continue
		}
		s, annotations := a.given[name], a.flags.Lookup(name).Annotations
		if i := slices.IndexFunc(annotations[replacesAnnotation], a.isOn); i >= 0 {
			return nil, fmt.Errorf("%v and %v: give one of them", s, a.given[annotations[replacesAnnotation][i]])
		}
		modes := annotations[requiresAnnotation]
		if len(modes) == 0 || slices.ContainsFunc(modes, func(mode string) bool { return a.allows(mode, s) }) {
			continue
		}
		problem := fmt.Errorf("%v has no effect without --%s", s, strings.Join(modes, " or --"))
		if !s.isShared {
			return nil, problem
		}
		warnings = append(warnings, problem.Error())
	}
	return warnings, nil
}

// allows reports whether a mode that s requires is on, or whether a source of higher precedence has turned it off.
func (a *applier) allows(mode string, s setting) bool {
	name, value, hasValue := strings.Cut(mode, " ")
	if choice, ok := a.given[name]; ok && choice.rank < s.rank || a.replaced[name] && s.rank != rankCommandLine {
		return true
	}
	if hasValue {
		return a.flags.Lookup(name).Value.String() == value
	}
	return a.isOn(name)
}
