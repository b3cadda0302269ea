package command

import (
	"strings"
	"testing"

	check "github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/tree"
)

// strictKeys fails if a command uses a key in a way that its Spec does not declare.
type strictKeys struct {
	t        *testing.T
	entries  map[string]*Entry
	declared map[string]Access
}

func (k strictKeys) Get(key string) *Entry {
	check.NotZero(k.t, k.declared[key]&ReadsMeta, "reads %q", key)
	return k.entries[key]
}

func (k strictKeys) Put(key string, e *Entry) {
	check.NotZero(k.t, k.declared[key]&Writes, "writes %q", key)
	k.entries[key] = e
}

func (strictKeys) StoreCursor(string, string) (uint64, error) { return 1, nil }
func (strictKeys) LoadCursor(string, uint64) (string, error)  { return "", nil }

// noPages is a host whose pages are all absent.
type noPages struct{}

func (noPages) Read(pages []tree.Page) ([]string, error) { return make([]string, len(pages)), nil }
func (noPages) Charge(int, int) error                    { return nil }
func (noPages) ReserveMemory(int) error                  { return nil }

// FuzzTrees runs commands on any head. A REST client can store one.
func FuzzTrees(f *testing.F) {
	env := Env{NowMillis: 1e12, MaxValueBytes: 1000, MaxAnswerBytes: 100_000, PageBytes: 1000, Host: noPages{}}
	run := func(t *testing.T, entries map[string]*Entry, commands string) {
		for line := range strings.Lines(commands) {
			args := strings.Fields(line)
			if len(args) == 0 || specs[args[0]] == nil || !MatchesArity(specs[args[0]].Arity, len(args)) {
				continue
			}
			keys := strictKeys{t, entries, map[string]Access{}}
			for key, access := range specs[args[0]].Keys(args) {
				keys.declared[key] |= access
			}
			if _, err := specs[args[0]].Run(env, keys, args); err != nil {
				check.Contains(t, []error{tree.ErrInvalid, tree.ErrChanged}, err)
				return
			}
		}
	}
	for kind := range typeNames {
		seed := tree.New(noPages{}, 1000)
		seed.Meta = packUint64s(1, 1, 1, 0, 0, 0)
		for _, item := range []tree.Item{tree.ByName("a", 1), tree.ByScore("a", 1), {Key: "gg", Value: packUint64s(0, 0, 0)}, {Key: "x" + packUint64s(1, 0), Value: "*0\r\n"}} {
			seed.Put(item.Key, item.Value)
		}
		head, _ := seed.Flush("k")
		f.Add(uint8(kind), string(head), "xreadgroup group g c streams k >\nxinfo stream k full\nxtrim k minid 5\nzpopmin k 9\nlrem k 0 a\nspop k\nhscan k 0")
	}
	f.Fuzz(func(t *testing.T, kind uint8, head, commands string) {
		run(t, map[string]*Entry{"k": NewStoredEntry("k", tree.ContentTypePrefix+typeNames[int(kind)%len(typeNames)], head, Expiry{}, nil)}, commands)
	})
}

// FuzzCommands runs commands on any stored value. The frontend relies on three things: a command uses only declared
// keys, an error changes nothing, and Size is exact.
func FuzzCommands(f *testing.F) {
	for _, spec := range All() {
		for t := range contentTypes {
			for _, args := range []string{" k", " k 1", " k 1 2", " k j 1", " k 0 -1 x", " k j left left", " 1 k"} {
				if MatchesArity(spec.Arity, 1+strings.Count(args, " ")) {
					f.Add(uint8(t), "*4\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\nj\r\n$1\r\n1\r\n", spec.Name+args)
				}
			}
		}
	}
	f.Fuzz(func(t *testing.T, kind uint8, stored, commands string) {
		entries := map[string]*Entry{"k": NewStoredEntry("k", contentTypes[int(kind)%len(contentTypes)], stored, Expiry{}, nil)}
		state := func() map[string]string {
			values := map[string]string{}
			for key, e := range entries {
				if e = e.Clone(); e != nil && e.open(&Env{}) {
					value, _ := e.Flush(key)
					values[key] = string(value)
					check.Len(t, values[key], e.Size())
				}
			}
			return values
		}
		for line := range strings.Lines(commands) {
			args := strings.Fields(line)
			if len(args) == 0 || specs[args[0]] == nil || !MatchesArity(specs[args[0]].Arity, len(args)) {
				continue
			}
			spec, keys, before := specs[args[0]], strictKeys{t, entries, map[string]Access{}}, state()
			for key, access := range spec.Keys(args) {
				keys.declared[key] |= access
			}
			env := Env{NowMillis: 1e12, MaxValueBytes: 1000, MaxAnswerBytes: 100_000, PageBytes: 1000, Host: noPages{}}
			result, err := spec.Run(env, keys, args)
			check.NoError(t, err)
			if after := state(); result.Answer.IsError() || !spec.Writes() {
				check.Equal(t, before, after)
			}
		}
	})
}
