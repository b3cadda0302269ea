// Package script runs the Lua scripts of EVAL.
//
// The interpreter is gopher-lua. It bounds neither memory nor the time of a library call, and it prints and parses
// numbers unlike Lua 5.1. So this package does three things around it:
//
//   - rewrite.go changes a script's syntax tree. Whatever allocates or converts then calls a function of hooks.go.
//   - The lib_ files replace the library functions that allocate, loop or convert.
//   - machine.go counts the steps and bytes of all these, and stops a script at its limits.
//
// A script reaches only its Host. It cannot load code or open files. Scripts of different tokens share interpreters, so
// globals and libraries are read-only.
package script

import (
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/parse"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// Limits of a script.
const (
	MaxTextBytes = 256 << 10
	MaxSteps     = 10_000_000
	MaxBytes     = 64 << 20 // of all allocations, also of those that are garbage by now
)

// sourceName is the script's name in errors.
const sourceName = "user_script"

// Host is what a script calls.
type Host interface {
	// Call runs a command. An error stops the script, which cannot catch it.
	Call(args []string) (resp.Value, error)
	// Take reserves memory for the script. An error stops the script.
	Take(bytes int) error
}

// Script is a compiled script. It is safe for concurrent use.
type Script struct {
	SHA      string
	Text     string
	ReadOnly bool // its first line has the flag no-writes
	code     *lua.FunctionProto
}

// SHA returns the name of the script with this text.
func SHA(text string) string {
	sum := sha1.Sum(resp.Bytes(text))
	return hex.EncodeToString(sum[:])
}

// Compile returns the script with this text.
func Compile(text string) (*Script, error) {
	if len(text) > MaxTextBytes {
		return nil, LimitError(fmt.Sprintf("the script has %d bytes: give at most %d", len(text), MaxTextBytes))
	}
	s := &Script{SHA: SHA(text), Text: text}
	body, err := s.cutShebang(text)
	if err != nil {
		return nil, err
	}
	if s.code, err = compile(body); err != nil {
		return nil, fmt.Errorf("Error compiling script (new function): %s", strings.TrimSpace(err.Error()))
	}
	return s, nil
}

func compile(body string) (code *lua.FunctionProto, err error) {
	defer func() { // rewrite panics at its bound, and gopher-lua's compiler at some of its own
		if r := recover(); r != nil {
			err = fmt.Errorf("%s: %v", sourceName, r)
		}
	}()
	chunk, err := parse.Parse(strings.NewReader(body), sourceName)
	if err != nil {
		return nil, err
	}
	return lua.Compile(rewrite(chunk), sourceName)
}

// cutShebang reads a first line such as "#!lua flags=no-writes". It keeps the line break, so that line numbers stay.
func (s *Script) cutShebang(text string) (string, error) {
	if !strings.HasPrefix(text, "#!") {
		return text, nil
	}
	line, _, ok := strings.Cut(text, "\n")
	words := strings.Fields(line)
	if !ok || words[0] != "#!lua" {
		return "", errors.New("the first line must be '#!lua', with optional flags")
	}
	for _, word := range words[1:] {
		flags, ok := strings.CutPrefix(word, "flags=")
		if !ok {
			return "", fmt.Errorf("unknown option in the first line: %.64s", word)
		}
		for flag := range strings.SplitSeq(flags, ",") {
			switch flag {
			case "no-writes":
				s.ReadOnly = true
			case "", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys": // Kring has none of these modes
			default:
				return "", fmt.Errorf("unknown flag in the first line: %.64s", flag)
			}
		}
	}
	return text[len(line):], nil
}

// LimitError says that a script has reached one of its limits.
type LimitError string

// ErrOutOfTime says that the deadline of a script has passed.
const ErrOutOfTime = LimitError("the script ran out of time: split its work")

func (e LimitError) Error() string { return string(e) }

// Run runs the script. If the script ends, also with an error of its own, Run returns its answer. If the script was
// stopped, Run returns a LimitError or the error of the Host. The caller must then drop the script's writes.
func (s *Script) Run(host Host, keys, args []string, deadline time.Time) (resp.Value, error) {
	m := machines.Get().(*machine)
	answer, err := m.run(s, host, keys, args, deadline)
	if err == nil {
		machines.Put(m)
	}
	return answer, err
}
