package command

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/tree"
)

// Access says what a command does with a key.
type Access uint8

// The bits of an Access. A key with only Writes is replaced without a read.
const (
	ReadsMeta  Access = 1 << iota // needs the key's existence, type or expiry
	ReadsValue                    // needs the value
	Writes                        // may change the key

	readAccess   = ReadsMeta | ReadsValue
	updateAccess = readAccess | Writes
)

// Spec describes a command.
type Spec struct {
	Name  string // lower case
	Arity int    // the number of arguments with the name; -n: n or more
	// FirstKey, LastKey and KeyStep are the positions of the keys. A negative LastKey counts from the end.
	FirstKey, LastKey, KeyStep int
	// MovableKeys says that only the arguments tell which of these positions are keys.
	MovableKeys bool
	// Blocks says that the command can return a Wait.
	Blocks bool

	access Access
	// accessOf overrides access for commands whose keys or options differ. It returns 0 for an argument that is no key.
	accessOf func(args []string, i int) Access
	run      func(*call) resp.Value
	// firstMemberArg is the position of the first member that the command looks up in its only key, or 0.
	firstMemberArg int
	subcommands    map[string]int // their arities
}

var specs = map[string]*Spec{}

// define adds a command whose only key is its first argument. The caller may then change the Spec.
func define(name string, arity int, access Access, run func(*call) resp.Value) *Spec {
	s := &Spec{Name: name, Arity: arity, FirstKey: 1, LastKey: 1, KeyStep: 1, access: access, run: run}
	specs[name] = s
	return s
}

// withLastKey makes all arguments from the first up to last keys.
func (s *Spec) withLastKey(last int) *Spec {
	s.LastKey = last
	return s
}

// withNumKeys makes keys of the arguments after argument i, which is their number. Earlier keys are replaced without a read.
func (s *Spec) withNumKeys(i int, access Access) *Spec {
	s.LastKey, s.MovableKeys = -1, true
	s.accessOf = func(args []string, position int) Access {
		switch n, ok := resp.ParseInt(args[i]); {
		case position == 1 && i == 2 && !s.Blocks:
			return Writes
		case ok && position > i && int64(position-i) <= n:
			return access
		}
		return 0
	}
	return s
}

// withSubcommands makes the argument after a subcommand the only key.
func (s *Spec) withSubcommands(arities map[string]int) {
	s.FirstKey, s.LastKey, s.subcommands = 2, 2, arities
}

// CheckSubcommand returns an error answer if the subcommand is unknown, or if the arguments do not fit its arity. s may be nil.
func (s *Spec) CheckSubcommand(args []string) resp.Value {
	if s == nil || s.subcommands == nil {
		return resp.Null
	}
	word := strings.ToLower(args[1])
	switch arity, known := s.subcommands[word]; {
	case !known:
		return resp.Errorf("ERR unknown subcommand '%.128s'. docs/redis.md lists what Kring serves.", args[1])
	case !MatchesArity(arity, len(args)):
		return WrongArity(s.Name + "|" + word)
	}
	return resp.Null
}

// All returns all commands, sorted by name.
func All() []*Spec {
	return slices.SortedFunc(maps.Values(specs), func(a, b *Spec) int { return strings.Compare(a.Name, b.Name) })
}

// MatchesArity reports whether a command with this arity takes n arguments.
func MatchesArity(arity, n int) bool { return n == arity || arity < 0 && n >= -arity }

// WrongArity is the answer to a command with too few or too many arguments.
func WrongArity(name string) resp.Value {
	return resp.Errorf("ERR wrong number of arguments for '%s' command", name)
}

// Writes reports whether the command can change a key.
func (s *Spec) Writes() bool { return s.access&Writes != 0 }

// IsLookup reports whether INFO counts a key with this access as a hit or a miss. That holds for a key that the command only
// reads, and for the key of GETEX, GETDEL and GETSET.
func (s *Spec) IsLookup(how Access) bool { return how&Writes == 0 || strings.HasPrefix(s.Name, "get") }

// Keys returns the keys of a command whose arguments fit its arity. A key may occur several times.
func (s *Spec) Keys(args []string) iter.Seq2[string, Access] {
	return func(yield func(string, Access) bool) {
		last := s.LastKey
		if last < 0 {
			last += len(args)
		}
		for i := s.FirstKey; i <= min(last, len(args)-1); i += s.KeyStep {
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

// FirstMember returns the first member that a command looks up in its only key.
func (s *Spec) FirstMember(args []string) (string, bool) {
	if s.firstMemberArg == 0 {
		return "", false
	}
	return args[s.firstMemberArg], true
}

// PrefetchMembers lets a tree read the pages of some members together, before several commands look them up one after the other.
func (e *Entry) PrefetchMembers(env Env, names []string) error {
	return tree.Try(func() {
		if e.Paged() && e.open(&env) && e.members != nil {
			e.members.prefetch(names[:min(len(names), tree.MaxPrefetch)])
		}
	})
}
