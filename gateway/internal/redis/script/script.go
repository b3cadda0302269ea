// Package script runs the Lua scripts of EVAL.
//
// Package lua is the interpreter. This package adds Redis's libraries, converts arguments and answers, and sets the limits.
//
// A script reaches only its Host. It cannot load code or open files. Scripts of different tokens share the libraries, so
// those are read-only.
package script

import (
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/gateway/internal/redis/script/lua"
)

// Limits of a script.
const (
	MaxTextBytes = 256 << 10
	MaxSteps     = 10_000_000
	MaxBytes     = 64 << 20 // bounds the sum of all allocations, including garbage
)

// sourceName is the script's name in errors.
const sourceName = "user_script"

// Host is what a script calls.
type Host interface {
	// Call runs a command. An error stops the script, which cannot catch it.
	Call(args []string) (resp.Value, error)
	// ChargeMemory reserves memory for the script. An error stops the script.
	ChargeMemory(bytes int) error
	// ChargeSteps counts some steps of the script, and may pause it. An error, such as ErrOutOfTime, stops the script.
	ChargeSteps(steps int) error
}

// Script is a compiled script. It is safe for concurrent use.
type Script struct {
	SHA      string
	Text     string
	ReadOnly bool // its first line has the flag no-writes
	program  *lua.Program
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
	if s.program, err = lua.Compile(sourceName, body); err != nil {
		return nil, fmt.Errorf("Error compiling script (new function): %w", err)
	}
	return s, nil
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
