//go:build !linux

package socket

import (
	"math"
	"net"
	"time"
)

// SinceLastReceive returns 0: only Linux says how long ago the last data has arrived.
func SinceLastReceive(*net.TCPConn) time.Duration { return 0 }

// Capacity returns 0: only Linux says what TCP expects to deliver.
func Capacity(*net.TCPConn, time.Duration) int64 { return 0 }

func idleTime(*net.TCPConn, uint64) time.Duration { return math.MaxInt64 }
