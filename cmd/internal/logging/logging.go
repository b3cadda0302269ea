// Package logging creates the logger of the process. A reader that hangs must not block a member, so log lines go
// through a Writer. Repeated lines are dropped.
package logging

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc/grpclog"

	"github.com/kringdb/kring/internal/redact"
)

// The log formats that New accepts.
const (
	Text = "text"
	JSON = "json"
)

// New returns a logger that writes to w in the given format ("text" or "json"). It drops lines below the given level
// ("debug", "info", "warn" or "error").
func New(w io.Writer, format, level string) (*slog.Logger, error) {
	h, err := newHandler(w, format, level)
	if err != nil {
		return nil, err
	}
	return slog.New(h), nil
}

func newHandler(w io.Writer, format, level string) (slog.Handler, error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(strings.ToUpper(level))); err != nil {
		return nil, fmt.Errorf("log level %q: use debug, info, warn or error", level)
	}
	options := &slog.HandlerOptions{Level: l, ReplaceAttr: withoutKeyNames}
	switch format {
	case Text:
		return slog.NewTextHandler(w, options), nil
	case JSON:
		return slog.NewJSONHandler(w, options), nil
	}
	return nil, fmt.Errorf("log format %q: use text or json", format)
}

// withoutKeyNames removes the names of keys from errors and reasons, because logs reach more readers than the data.
// A line that exists to name a key, as in the audit log, has it in the attribute "key".
func withoutKeyNames(_ []string, a slog.Attr) slog.Attr {
	if a.Key == "key" {
		return a
	}
	if a.Value.Kind() == slog.KindAny {
		if err, ok := a.Value.Any().(error); ok {
			a.Value = slog.StringValue(fmt.Sprint(err)) // unlike Error, Sprint accepts a nil pointer
		}
	}
	if a.Value.Kind() == slog.KindString {
		a.Value = slog.StringValue(redact.KeyNames(a.Value.String()))
	}
	return a
}

// ForMember is New for a process that must continue even if writing to its log blocks or fails. It also makes the
// logger slog's default, which libraries use. Everything else that the process writes to w must go through the returned
// Writer. The caller closes the Writer last.
func ForMember(w io.Writer, format, level string) (*slog.Logger, *Writer, error) {
	if _, err := newHandler(w, format, level); err != nil {
		return nil, nil, err
	}
	out := NewWriter(w, func(to io.Writer, lines uint64) {
		if h, err := newHandler(to, format, level); err == nil {
			slog.New(h).Error("log lines were dropped, because nothing read them", "lines", lines)
		}
	})
	h, err := newHandler(io.MultiWriter(&recentLines, out), format, level)
	if err != nil {
		return nil, nil, err
	}
	logger := slog.New(withoutRepeats(h, time.Now))
	slog.SetDefault(logger)
	catchSIGPIPE()
	return logger, out, nil
}

// catchSIGPIPE catches SIGPIPE. This signal would end the process when it writes to a standard output or error that
// is no longer read. With the signal caught, only the write fails.
func catchSIGPIPE() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }

// init sends the errors of gRPC to the default logger, unless the environment configures gRPC's log. Otherwise gRPC
// writes them to standard error. gRPC accepts a logger only before its first use.
func init() {
	if os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL") == "" {
		grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, grpcErrors{}))
	}
}

type grpcErrors struct{}

func (grpcErrors) Write(line []byte) (int, error) {
	slog.Default().Warn("grpc: " + strings.TrimSpace(string(line)))
	return len(line), nil
}
