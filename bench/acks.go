package bench

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
)

// Acks remembers the writes of an audit: the acknowledged keys with their versions, and the keys whose outcome is
// unknown. It keeps them in memory, and also in a file if CreateAcks made it.
type Acks struct {
	Settings AuditSettings

	mu              sync.Mutex
	ackedVersions   map[uint64]uint64 // index → version
	unknownOutcomes map[uint64]bool
	file            *os.File
	writer          *bufio.Writer
	err             error // first write error; later calls return it
}

// AuditSettings determine the keys and values of an audit. They are the first line of the file of acknowledgements.
type AuditSettings struct {
	Format    int    `json:"format"`
	Prefix    string `json:"prefix"`
	Count     uint64 `json:"count"`
	ValueSize int    `json:"value_size_bytes"`
	Seed      uint64 `json:"seed"`
}

const acksFormat = 1

// NewAcks returns an Acks that keeps acknowledgements in memory only.
func NewAcks(s AuditSettings) *Acks {
	s.Format = acksFormat
	return &Acks{Settings: s, ackedVersions: make(map[uint64]uint64), unknownOutcomes: make(map[uint64]bool)}
}

// CreateAcks returns an Acks that also writes to a new file. It fails if the file exists. The first line holds the
// settings in JSON. Each further line is "a INDEX VERSION" for an acknowledged write, or "u INDEX" for an unknown
// outcome.
func CreateAcks(path string, s AuditSettings) (*Acks, error) {
	a := NewAcks(s)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, fmt.Errorf("create the file of acknowledgements: %w", err)
	}
	a.file, a.writer = f, bufio.NewWriter(f)
	header, err := json.Marshal(a.Settings)
	if err == nil {
		_, err = a.writer.Write(append(header, '\n'))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("write acknowledgements: %w", err), f.Close())
	}
	return a, nil
}

// ReadAcks reads a file that CreateAcks wrote. It ignores an incomplete last line, which a killed auditor leaves
// behind: nothing shows that this write was acknowledged.
func ReadAcks(path string) (*Acks, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read acknowledgements: %w", err)
	}
	defer f.Close() //nolint:errcheck // only read
	r := bufio.NewReader(f)
	header, err := r.ReadBytes('\n')
	if err != nil {
		return nil, fmt.Errorf("read acknowledgements of %s: no settings: %w", path, err)
	}
	var s AuditSettings
	if err := json.Unmarshal(header, &s); err != nil {
		return nil, fmt.Errorf("read acknowledgements of %s: settings: %w", path, err)
	}
	if s.Format != acksFormat {
		return nil, fmt.Errorf("read acknowledgements of %s: format %d, this program knows %d", path, s.Format, acksFormat)
	}
	a := NewAcks(s)
	for n := 2; ; n++ {
		line, err := r.ReadString('\n')
		if errors.Is(err, io.EOF) {
			return a, nil
		}
		if err != nil {
			return nil, fmt.Errorf("read acknowledgements of %s: %w", path, err)
		}
		if err := a.parseLine(strings.TrimSuffix(line, "\n")); err != nil {
			return nil, fmt.Errorf("read acknowledgements of %s, line %d: %w", path, n, err)
		}
	}
}

func (a *Acks) parseLine(line string) error {
	fields := strings.Fields(line)
	if len(fields) < 2 {
		return fmt.Errorf("%q is no acknowledgement", line)
	}
	index, err := strconv.ParseUint(fields[1], 10, 64)
	if err != nil || index >= a.Settings.Count {
		return fmt.Errorf("%q names no key of %d", line, a.Settings.Count)
	}
	switch {
	case fields[0] == "a" && len(fields) == 3:
		version, err := strconv.ParseUint(fields[2], 10, 64)
		if err != nil {
			return fmt.Errorf("%q: version: %w", line, err)
		}
		a.ackedVersions[index] = version
	case fields[0] == "u" && len(fields) == 2:
		a.unknownOutcomes[index] = true
	default:
		return fmt.Errorf("%q is no acknowledgement", line)
	}
	return nil
}

// Acknowledge records that the write of key i was acknowledged at version.
func (a *Acks) Acknowledge(i, version uint64) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ackedVersions[i] = version
	delete(a.unknownOutcomes, i)
	return a.appendLine("a %d %d\n", i, version)
}

// Suspect records that key i may have been written. It does nothing if the key is already acknowledged.
func (a *Acks) Suspect(i uint64) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, acked := a.ackedVersions[i]; acked {
		return nil
	}
	a.unknownOutcomes[i] = true
	return a.appendLine("u %d\n", i)
}

// appendLine appends a line to the file, if there is one. The caller holds mu.
func (a *Acks) appendLine(format string, args ...any) error {
	if a.writer == nil {
		return nil
	}
	if a.err == nil {
		if _, err := fmt.Fprintf(a.writer, format, args...); err != nil {
			a.err = fmt.Errorf("write acknowledgements: %w", err)
		}
	}
	return a.err
}

// Acknowledged returns the version of key i. ok is false if no write of the key was acknowledged.
func (a *Acks) Acknowledged(i uint64) (version uint64, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	version, ok = a.ackedVersions[i]
	return version, ok
}

// Len returns the number of acknowledged keys, and the number of keys whose outcome is unknown.
func (a *Acks) Len() (acknowledged, suspected int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.ackedVersions), len(a.unknownOutcomes)
}

// Close flushes, syncs and closes the file. The acknowledgements stay readable in memory.
func (a *Acks) Close() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.file == nil {
		return nil
	}
	err := errors.Join(a.err, a.writer.Flush(), a.file.Sync(), a.file.Close())
	a.file, a.writer = nil, nil
	if err != nil {
		return fmt.Errorf("close the file of acknowledgements: %w", err)
	}
	return nil
}
