//go:build !linux

package socket

import (
	"net"
	"time"
)

// Age returns 0: only Linux says how long ago the last data has arrived.
func Age(*net.TCPConn) time.Duration { return 0 }

// Quiet returns 0, as Age does.
func Quiet(*net.TCPConn) time.Duration { return 0 }
