// Package compare finds the keys that differ between two sequences of lines: those that an import would store, and those of an
// export of the cluster. It sorts a summary of each key in temporary files, so its memory does not grow with the data.
package compare

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/records/collection"
	"github.com/kringdb/kring/cmd/internal/records/spill"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/internal/wording"
)

// Comparison collects the lines of both sides. It is for one goroutine, and the caller must close it.
type Comparison struct {
	Source, Cluster Side

	displayName  func(key string) string
	sorter       spill.Sorter // each value is the mark of a side, and a summary unless the key is deleted
	parts        collection.PartReader
	sourceReread bool // the source was read twice
}

// Marks of the sides.
const (
	sideSource = iota
	sideCluster
	sideSourceReread
)

// New returns a Comparison. name returns how to call a stored key, or "" if the key does not count.
func New(name func(key string) string) *Comparison {
	c := &Comparison{displayName: name}
	c.Source, c.Cluster = Side{comparison: c, tag: sideSource}, Side{comparison: c, tag: sideCluster}
	return c
}

// RereadSide returns the side for a second reading of the source.
func (c *Comparison) RereadSide() *Side {
	c.sourceReread = true
	return &Side{comparison: c, tag: sideSourceReread}
}

// Close removes the temporary files.
func (c *Comparison) Close() error { return errors.Join(c.sorter.Close(), c.parts.Close()) }

// Side takes lines for POST /v1/batch, in pieces of any size. Among several states of a key, the last one counts. The lines of
// one side must be complete before those of the other begin.
type Side struct {
	comparison  *Comparison
	tag         byte
	partialLine []byte // the beginning of a line
}

// Write implements io.Writer.
func (s *Side) Write(text []byte) (int, error) {
	for line := range bytes.Lines(text) {
		s.partialLine = append(s.partialLine, line...)
		if line[len(line)-1] != '\n' {
			break
		}
		if err := s.addLine(s.partialLine); err != nil {
			return 0, err
		}
		s.partialLine = s.partialLine[:0]
	}
	return len(text), nil
}

func (s *Side) addLine(text []byte) error {
	var line api.BatchLine
	if err := json.Unmarshal(text, &line); err != nil {
		return fmt.Errorf("the line %.100q cannot be compared: %w", text, err)
	}
	key, err := decode(line.Key, line.KeyBase64)
	if err != nil || s.comparison.displayName(key) == "" {
		return err
	}
	if line.Op == "delete" {
		return s.comparison.sorter.Add(tree.Item{Key: key, Value: string([]byte{s.tag})})
	}
	state, err := summarize(&line, &s.comparison.parts)
	if err != nil {
		return fmt.Errorf("%s cannot be compared: %w", records.KeyName(key), err)
	}
	if state == nil {
		return nil
	}
	return s.comparison.sorter.Add(tree.Item{Key: key, Value: string(state.append([]byte{s.tag}))})
}

// Result has the numbers of keys.
type Result struct {
	Equal, Different, Missing, Extra int
	Expired                          int // keys that only one side had, and that have expired by now
	Changed                          int // keys that differ between two readings of the source
}

// Finish shows one line for each key that differs, in the order of the stored keys.
func (c *Comparison) Finish(now time.Time, show func(line []byte) error) (r Result, err error) {
	var key string
	var states [3]*keySummary
	compareKey := func() error {
		source, cluster, again := states[sideSource], states[sideCluster], states[sideSourceReread]
		states = [3]*keySummary{}
		var text string
		switch only := cmp.Or(source, cluster); {
		case c.sourceReread && changedBetweenReads(source, again, now):
			r.Changed++
			text = "changed in the source: " + c.displayName(key)
		case only == nil:
			return nil
		case source != nil && cluster != nil:
			why := difference(source, cluster, now)
			if why == "" {
				r.Equal++
				return nil
			}
			r.Different++
			text = "differs: " + c.displayName(key) + ": " + why
		case only.expired(now):
			r.Expired++
			return nil
		case source != nil:
			r.Missing++
			text = "only in the source: " + c.displayName(key)
		default:
			r.Extra++
			text = "only in the cluster: " + c.displayName(key)
		}
		return show([]byte(text + "\n"))
	}
	err = c.sorter.Drain(func(item tree.Item) (err error) {
		if item.Key != key {
			err = compareKey()
		}
		key, states[item.Value[0]] = item.Key, parseSummary(item.Value[1:])
		return err
	})
	if err == nil {
		err = compareKey()
	}
	return r, err
}

// expiryTolerance is how far equal expiries may be apart. Before Redis 7.0, a source tells only the remaining time. Tools that copy a
// key also send that.
const expiryTolerance = 2 * time.Second

func (s *keySummary) expired(now time.Time) bool {
	return s.expires > neverExpires && s.expires <= now.Add(expiryTolerance).UnixMilli()
}

// changedBetweenReads reports whether a client has written a key between two readings. Each is nil if it lacks the key.
func changedBetweenReads(first, second *keySummary, now time.Time) bool {
	switch {
	case first == nil:
		return second != nil
	case second == nil:
		return !first.expired(now)
	}
	return difference(first, second, now) != ""
}

// difference says how two states differ, or returns "".
func difference(source, cluster *keySummary, now time.Time) string {
	horizon := now.AddDate(99, 0, 0).UnixMilli() // Kring shortens a TTL to 100 years
	apart := min(source.expires, horizon) - min(cluster.expires, horizon)
	switch {
	case source.kind != cluster.kind || source.size != cluster.size:
		return fmt.Sprintf("%s in the source, %s in the cluster", source.describe(), cluster.describe())
	case source.contentHash != cluster.contentHash:
		return source.describe() + " with another content"
	case source.groupsHash != cluster.groupsHash:
		return "the stream has other counters, groups, consumers or pending entries"
	case source.attributesHash != cluster.attributesHash:
		return "it has another content type, encoding or metadata"
	case source.expires == relativeExpiry && cluster.expires != neverExpires:
	case max(apart, -apart) > expiryTolerance.Milliseconds() || source.expires == relativeExpiry:
		return fmt.Sprintf("it expires %s in the source, %s in the cluster", source.expiryText(), cluster.expiryText())
	}
	return ""
}

func (s *keySummary) describe() string {
	if s.kind == stringKind {
		return "a string of " + wording.Plural(int(s.size), "byte")
	}
	return "a " + s.kind + " of " + wording.Plural(int(s.size), "element")
}

func (s *keySummary) expiryText() string {
	switch s.expires {
	case neverExpires:
		return "never"
	case relativeExpiry:
		return "after a TTL"
	}
	return "at " + time.UnixMilli(s.expires).UTC().Format(time.RFC3339)
}
