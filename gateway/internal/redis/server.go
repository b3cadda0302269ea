// Package redis is the gateway's door for Redis's protocol. It answers only PING.
package redis

import (
	"bufio"
	"context"
	"io"
	"net"
	"strings"
	"sync"

	"github.com/kringdb/kring/gateway/internal/core"
)

// Config has the settings of the door. gateway.Config explains them.
type Config struct {
	AllowFlush bool
	KeyOrder   bool
}

// Server implements core.Door.
type Server struct {
	core   *core.Core
	config Config

	ended context.Context // ends when Shutdown begins
	end   context.CancelFunc

	mu      sync.Mutex // orders each addition to serving before the wait in Shutdown
	serving sync.WaitGroup
}

// New builds the door. It starts nothing.
func New(c *core.Core, cfg Config) *Server {
	s := &Server{core: c, config: cfg}
	s.ended, s.end = context.WithCancel(context.Background())
	return s
}

// Serve implements core.Door.
func (s *Server) Serve(l net.Listener) error {
	l = s.core.Connections.Listener(l)
	defer l.Close()
	defer context.AfterFunc(s.ended, func() { l.Close() })()
	for {
		conn, err := l.Accept()
		if err != nil {
			if s.ended.Err() != nil {
				return nil
			}
			return err
		}
		s.mu.Lock()
		if s.ended.Err() == nil {
			s.serving.Go(func() { s.answer(conn) })
		} else {
			s.drop(conn)
		}
		s.mu.Unlock()
	}
}

func (s *Server) drop(conn net.Conn) {
	conn.Close()
	s.core.Connections.Release()
}

// answer replies to PING, inline or as an array. Any other command ends the connection.
func (s *Server) answer(conn net.Conn) {
	defer s.drop(conn)
	defer context.AfterFunc(s.ended, func() { conn.Close() })()
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		switch strings.ToUpper(lines.Text()) {
		case "", "*1", "$4":
		case "PING":
			if _, err := io.WriteString(conn, "+PONG\r\n"); err != nil {
				return
			}
		default:
			_, _ = io.WriteString(conn, "-ERR unknown command: only PING is served\r\n") // the connection ends in any case
			return
		}
	}
}

// Shutdown implements core.Door. No command takes time, so it closes all connections at once.
func (s *Server) Shutdown(context.Context) error {
	s.mu.Lock()
	s.end()
	s.mu.Unlock()
	s.serving.Wait()
	return nil
}
