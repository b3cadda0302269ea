package command

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// Access says what a command does with a key.
type Access uint8

// The bits of an Access. A key with only Writes is replaced without a read.
const (
	Looks  Access = 1 << iota // needs the key's existence, type or expiry
	Opens                     // needs the value
	Writes                    // may change the key

	read   = Looks | Opens
	update = read | Writes
)

// Spec describes a command.
type Spec struct {
	Name  string // in lower case
	Arity int    // the number of arguments with the name; -n: n or more
	// First, Last and Step are the positions of the keys. A negative Last counts from the end.
	First, Last, Step int

	access Access
	// accessOf overrides access for commands whose keys or options differ. It returns 0 for an argument that is no key.
	accessOf func(args []string, i int) Access
	run      func(*call) resp.Value
}

var specs = map[string]*Spec{}

// define adds a command whose only key is its first argument. The caller may then change the Spec.
func define(name string, arity int, access Access, run func(*call) resp.Value) *Spec {
	s := &Spec{Name: name, Arity: arity, First: 1, Last: 1, Step: 1, access: access, run: run}
	specs[name] = s
	return s
}

// upTo makes all arguments from the first up to last keys.
func (s *Spec) upTo(last int) *Spec {
	s.Last = last
	return s
}

// All returns all commands, sorted by name.
func All() []*Spec {
	return slices.SortedFunc(maps.Values(specs), func(a, b *Spec) int { return strings.Compare(a.Name, b.Name) })
}

// Fits reports whether a command with this arity takes n arguments.
func Fits(arity, n int) bool { return n == arity || arity < 0 && n >= -arity }

// WrongArity is the answer to a command with too few or too many arguments.
func WrongArity(name string) resp.Value {
	return resp.Errorf("ERR wrong number of arguments for '%s' command", name)
}

// Writes reports whether the command can change a key.
func (s *Spec) Writes() bool { return s.access&Writes != 0 }

// Keys returns the keys of a command whose arguments fit its arity. A key may occur several times.
func (s *Spec) Keys(args []string) iter.Seq2[string, Access] {
	return func(yield func(string, Access) bool) {
		last := s.Last
		if last < 0 {
			last += len(args)
		}
		for i := s.First; i <= last; i += s.Step {
			access := s.access
			if s.accessOf != nil {
				access = s.accessOf(args, i)
			}
			if access != 0 && !yield(args[i], access) {
				return
			}
		}
	}
}
