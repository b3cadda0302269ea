// Package exit defines the exit codes of kring and attaches them to errors.
package exit

import (
	"errors"
	"fmt"
)

// The exit codes of kring; scripts depend on them.
const (
	OK                 = 0
	Failed             = 1
	Usage              = 2
	NotFound           = 3
	PreconditionFailed = 4
	OutcomeUnknown     = 5 // the mutation may have been applied, or may still be
	Removed            = 6 // an operator has removed this node, so a supervisor must not start it again
)

// codedError is an error with the exit code for the process.
type codedError struct {
	code int
	err  error
}

func (e *codedError) Error() string { return e.err.Error() }
func (e *codedError) Unwrap() error { return e.err }

// With attaches an exit code to err. It returns nil if err is nil.
func With(code int, err error) error {
	if err == nil {
		return nil
	}
	return &codedError{code: code, err: err}
}

// Usagef returns an error for a command that was called incorrectly. The text says what is wrong and what to write
// instead.
func Usagef(format string, args ...any) error {
	return &codedError{code: Usage, err: fmt.Errorf(format, args...)}
}

// Code returns the exit code for err: OK for nil, and Failed for an error without a code.
func Code(err error) int {
	if err == nil {
		return OK
	}
	if e, ok := errors.AsType[*codedError](err); ok {
		return e.code
	}
	return Failed
}

// ErrInterrupted says that a signal has ended a command.
var ErrInterrupted = errors.New("interrupted")
