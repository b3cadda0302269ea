package identity

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/parse"
)

const (
	reloadInterval = time.Second
	WarnBefore     = 60 * 24 * time.Hour
	warnInterval   = 24 * time.Hour
)

// File is an identity file that a member uses. It follows changes of the file.
type File struct {
	path      string
	logger    *slog.Logger
	current   atomic.Pointer[Identity]
	openConns connSet
	reloadErr atomic.Pointer[error] // why the file was not used when it was last read; nil: it was

	mu              sync.Mutex
	changeCallbacks []func(*Identity)
}

// Open reads the identity of a member with this role. A cluster name that is not empty must match.
func Open(path string, role Role, cluster string, logger *slog.Logger) (*File, error) {
	f := &File{path: path, logger: logger}
	id, err := f.read()
	if err != nil {
		return nil, err
	}
	switch {
	case id.Role != role:
		return nil, fmt.Errorf("identity %s is that of a %s: this is a %s, so use %s.pem", path, id.Role, role, role)
	case cluster != "" && id.Cluster != cluster:
		return nil, fmt.Errorf("identity %s belongs to the cluster %s, and this member to %s", path, id.Cluster, cluster)
	case time.Now().After(id.Expires()):
		return nil, fmt.Errorf("identity %s expired on %s: write new ones with 'kring certs new', or check the clock",
			path, id.Expires().Format(time.DateOnly))
	}
	if from := id.Leaf.Leaf.NotBefore; time.Now().Before(from) {
		return nil, fmt.Errorf("identity %s is valid from %s, and the clock of this machine says %s: set the clock",
			path, from.Format(time.DateOnly), time.Now().Format(time.DateOnly))
	}
	f.current.Store(id)
	return f, nil
}

func (f *File) read() (*Identity, error) {
	text, err := readText(f.path)
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("identity: %w: let the group of this service read it, with 'chgrp kring %s && chmod 640 %[2]s'", err, f.path)
	}
	if err != nil {
		return nil, fmt.Errorf("identity: %w", err)
	}
	id, err := Parse(text)
	if err != nil {
		return nil, fmt.Errorf("identity %s: %w", f.path, err)
	}
	return id, nil
}

// maxFileBytes limits the size of an identity file, which has some 5 KiB.
const maxFileBytes = 1 << 20

// readText reads an identity file as it was written. Editors and file transfers may have changed its line ends, which its
// checksum covers, or its encoding.
func readText(path string) ([]byte, error) {
	text, err := parse.File(path, maxFileBytes)
	if err == nil {
		text, err = parse.Text(text)
	}
	return bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), err
}

// Current returns the identity that is in use.
func (f *File) Current() *Identity { return f.current.Load() }

// SiblingPath returns the path of another role's file in the same directory.
func (f *File) SiblingPath(role Role) string {
	return filepath.Join(filepath.Dir(f.path), string(role)+".pem")
}

// Run reads the file again every few seconds until ctx ends. It calls use with each new content, and keeps the old one if
// that fails or if the file is not valid. It also warns before the certificate expires.
func (f *File) Run(ctx context.Context, use func(*Identity) error) error {
	ticker := time.NewTicker(reloadInterval)
	defer ticker.Stop()
	var lastError string
	var warned time.Time
	for {
		if left := time.Until(f.Current().Expires()); left < WarnBefore && time.Since(warned) >= warnInterval {
			f.logger.Warn("the identity of this member expires soon: run 'kring certs rotate'", "file", f.path,
				"expires", f.Current().Expires().Format(time.DateOnly))
			warned = time.Now()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		err := f.Refresh(use)
		if err == nil {
			f.reloadErr.Store(nil)
		} else {
			f.reloadErr.Store(&err)
		}
		text := fmt.Sprint(err)
		if err != nil && text != lastError {
			f.logger.Error("the new identity file is not used; the old identity stays in use", "error", err)
		}
		lastError = text
	}
}

// onChange registers f, which Refresh calls with every new identity in use.
func (f *File) onChange(call func(*Identity)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changeCallbacks = append(f.changeCallbacks, call)
}

// Refresh reads the file once. It calls use if the content is new.
func (f *File) Refresh(use func(*Identity) error) error {
	id, err := f.read()
	old := f.Current()
	switch {
	case err != nil:
		return err
	case id.Digest() == old.Digest() && id.Leaf.Leaf.Equal(old.Leaf.Leaf):
		return nil
	case id.Role != old.Role || id.Cluster != old.Cluster:
		return errors.New("it is that of another role or cluster")
	}
	if use != nil {
		if err := use(id); err != nil {
			return err
		}
	}
	f.current.Store(id)
	f.logger.Info("using the new identity file", "file", f.path, "expires", id.Expires().Format(time.DateOnly))
	f.mu.Lock()
	changes := f.changeCallbacks
	f.mu.Unlock()
	for _, call := range changes {
		call(id)
	}
	if ended := f.openConns.closeInvalid(id); ended > 0 {
		f.logger.Info("ended the connections whose certificates are no longer valid", "connections", ended)
	}
	return nil
}
