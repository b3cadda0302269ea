package faultdir

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

// A node asks for faults at every read of a file. Listing the directory each time would take a quarter of its CPU time, so a
// listing is kept until the directory's time of modification changes.

// minCacheableAge is how old that time must be. File systems round it, so it may not show a second change that follows sooner.
const minCacheableAge = 2 * time.Second

type listing struct {
	modified time.Time
	names    []string
}

var listings sync.Map // listing by Dir

// names lists the directory. An unreadable directory contains no faults.
func (d Dir) names() []string {
	info, err := os.Stat(string(d))
	if err != nil {
		return nil
	}
	if kept, ok := listings.Load(d); ok && kept.(listing).modified.Equal(info.ModTime()) {
		return kept.(listing).names
	}
	keep := time.Since(info.ModTime()) > minCacheableAge
	entries, err := os.ReadDir(string(d))
	if err != nil {
		return nil
	}
	names := make([]string, len(entries))
	for i, entry := range entries {
		names[i] = entry.Name()
	}
	if keep {
		listings.Store(d, listing{info.ModTime(), names})
	}
	return names
}

func (d Dir) read(name string) ([]byte, error) {
	if !slices.Contains(d.names(), name) {
		return nil, fs.ErrNotExist
	}
	return os.ReadFile(filepath.Join(string(d), name))
}
