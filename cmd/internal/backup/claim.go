package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// series names a file that is overwritten. In a target that forbids overwrites, each new content gets the next number.
type series struct{ stem, extension string }

var (
	claims           = series{"writer", ""}
	continuousClaims = series{"streamer", ""} // a backup beside a continuous backup does not stop it
	checkpoints      = series{"unfinished", ".json"}
)

func (s series) name(number int) string {
	if number == 0 {
		return s.stem + s.extension
	}
	return s.stem + "-" + strconv.Itoa(number) + s.extension
}

func (s series) number(name string) (int, bool) {
	n, err := strconv.Atoi(strings.TrimSuffix(strings.TrimPrefix(name, s.stem+"-"), s.extension))
	if err != nil || n < 0 {
		n = 0
	}
	return n, name == s.name(n)
}

func (s series) has(name string) bool {
	_, ok := s.number(name)
	return ok
}

// newest returns the file of the series that counts in a listing.
func (s series) newest(sizes map[string]int64) slot {
	newest := slot{series: s}
	for name := range sizes {
		if n, ok := s.number(name); ok {
			newest.at, newest.exists = max(newest.at, n), true
		}
	}
	return newest
}

// slot is the newest file of a series.
type slot struct {
	series
	at        int
	exists    bool
	immutable bool // the target has refused an overwrite
}

func (s *slot) file() string { return s.name(s.at) }

func (s *slot) put(ctx context.Context, t target.Target, data []byte) error {
	if !s.immutable {
		err := t.Put(ctx, s.file(), data)
		if !s.exists || !errors.Is(err, target.ErrRefused) {
			s.exists = s.exists || err == nil
			return err
		}
	}
	s.at, s.immutable = s.at+1, true
	return t.Put(ctx, s.file(), data)
}

// A claim's text ends with claimSuffix if the names of its run's data files begin with its first runLetters.
const (
	claimSuffix   = "+"
	runLetters    = 8
	maxClaimBytes = 64
)

// claim makes one run the only writer of a target. An older run stops when it notices a newer claim. Unlike a lock, this
// needs no timeout after a crash.
type claim struct {
	target target.Target
	slot   slot
	text   string
}

func newClaim(ctx context.Context, t target.Target, of series, sizes map[string]int64) (*claim, error) {
	c := &claim{target: t, slot: of.newest(sizes), text: rand.Text() + claimSuffix}
	if err := c.slot.put(ctx, t, []byte(c.text)); err != nil {
		return nil, err
	}
	return c, c.check(ctx)
}

// check returns an error unless the claim still holds.
func (c *claim) check(ctx context.Context) error {
	text, err := readClaim(ctx, c.target, c.slot)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s has lost its files during the backup: check that its disk is mounted (%w)", c.target, err)
	case err == nil && text != c.text && c.slot.series == continuousClaims:
		return fmt.Errorf("%w %s", ErrSuperseded, c.target)
	case err == nil && text != c.text:
		return fmt.Errorf("a newer kring backup has taken over %s", c.target)
	}
	return err
}

// readClaim returns the text of the claim in a slot; empty if there is a later slot.
func readClaim(ctx context.Context, t target.Target, s slot) (string, error) {
	b, err := t.Get(ctx, s.file(), 0, maxClaimBytes)
	if err != nil {
		return "", err
	}
	if _, err := t.Get(ctx, s.name(s.at+1), 0, 1); !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, target.ErrRefused) {
		return "", err // a bucket may deny access to what does not exist
	}
	return string(b), nil
}

// filePrefix returns how the names of a run's data files begin. If the claim does not say that, all names match.
func filePrefix(claimText string) string {
	if len(claimText) <= runLetters || !strings.HasSuffix(claimText, claimSuffix) {
		return "data-"
	}
	return "data-" + claimText[:runLetters]
}

func (c *claim) newDataName(encrypted bool) string {
	if encrypted {
		return filePrefix(c.text) + rand.Text() + ".age"
	}
	return filePrefix(c.text) + rand.Text() + ".zst"
}
