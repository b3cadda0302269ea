//go:build !linux

package netns

import (
	"errors"
	"time"
)

var errUnsupportedOS = errors.New("network namespaces need Linux")

// Network is not available on this system.
type Network struct{}

// CheckSupported returns the reason why this system has no network namespaces.
func CheckSupported() error { return errUnsupportedOS }

// New fails.
func New([]string) (*Network, error) { return nil, errUnsupportedOS }

// Address is never called.
func (*Network) Address(string) string { return "" }

// CommandPrefix is never called.
func (*Network) CommandPrefix(string) []string { return nil }

// ReceivedBytes fails.
func (*Network) ReceivedBytes(string) (uint64, error) { return 0, errUnsupportedOS }

// Cut fails.
func (*Network) Cut(string, string) error { return errUnsupportedOS }

// Impair fails.
func (*Network) Impair(string, string, time.Duration, float64) error { return errUnsupportedOS }

// LimitBandwidth fails.
func (*Network) LimitBandwidth(string, int) error { return errUnsupportedOS }

// Mend fails.
func (*Network) Mend(string, string) error { return errUnsupportedOS }

// Passes fails.
func (*Network) Passes(string, string) (bool, error) { return false, errUnsupportedOS }

// Close does nothing.
func (*Network) Close() error { return nil }
