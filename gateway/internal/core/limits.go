package core

import (
	"time"

	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// Fixed limits.
const (
	MaxKeyBytes = ring.MaxKeyBytes
	// MaxTTL bounds a TTL. A longer one can only be a mistake.
	MaxTTL = 100 * 365 * 24 * time.Hour
)

// Limits are the limits that all frontends share. gateway.Config explains them.
type Limits struct {
	MaxValueBytes         int64
	MaxBodyBytes          int64
	MaxAnswerBytes        int64
	MaxWatchStateBytes    int64
	MaxInFlight           int
	MaxConnections        int
	MaxWaitingConnections int
	DefaultTimeout        time.Duration
	MaxTimeout            time.Duration
	BodyGrace             time.Duration
	BodyBytesPerSec       int64
	ShutdownDelay         time.Duration
	StopTimeout           time.Duration
}

var (
	errEmptyKey = kverr.New(kverr.BadRequest, "the key is empty: a key has 1 to 4096 bytes")
	errLongKey  = kverr.New(kverr.KeyTooLong, "the key is longer than 4096 bytes")
)

// CheckKey returns key, or an error if it is empty or too long.
func CheckKey(key []byte) ([]byte, error) {
	switch {
	case len(key) == 0:
		return nil, errEmptyKey
	case len(key) > MaxKeyBytes:
		return nil, errLongKey
	}
	return key, nil
}

// ValueTooLargeError returns the error for a value of more than maxValue bytes.
func ValueTooLargeError(maxValue int64) error {
	return kverr.Newf(kverr.ValueTooLarge, "a value has at most %d bytes here", maxValue)
}
