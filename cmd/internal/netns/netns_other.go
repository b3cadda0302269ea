//go:build !linux

package netns

import (
	"errors"
	"time"
)

var errNotHere = errors.New("network namespaces need Linux")

// Network is not available on this system.
type Network struct{}

// Possible returns the reason why this system has no network namespaces.
func Possible() error { return errNotHere }

// New fails.
func New([]string) (*Network, error) { return nil, errNotHere }

// Address is never called.
func (*Network) Address(string) string { return "" }

// Command is never called.
func (*Network) Command(string) []string { return nil }

// Received fails.
func (*Network) Received(string) (uint64, error) { return 0, errNotHere }

// Cut fails.
func (*Network) Cut(string, string) error { return errNotHere }

// Impair fails.
func (*Network) Impair(string, string, time.Duration, float64) error { return errNotHere }

// Narrow fails.
func (*Network) Narrow(string, int) error { return errNotHere }

// Mend fails.
func (*Network) Mend(string, string) error { return errNotHere }

// Passes fails.
func (*Network) Passes(string, string) (bool, error) { return false, errNotHere }

// Close does nothing.
func (*Network) Close() error { return nil }
