package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// A claim's text ends with claimSuffix if the names of its run's data files begin with its first runIDLength.
const (
	claimSuffix   = "+"
	runIDLength   = 8
	maxClaimBytes = 64
)

// claim makes one run the only writer of a target. An older run stops when it notices a newer claim. Unlike a lock, this
// needs no timeout after a crash.
type claim struct {
	target     target.Target
	seriesFile archive.SeriesFile
	text       string
}

func newClaim(ctx context.Context, t target.Target, of archive.FileSeries, sizes archive.Listing) (*claim, error) {
	c := &claim{target: t, seriesFile: of.Newest(sizes), text: rand.Text() + claimSuffix}
	if err := c.seriesFile.Put(ctx, t, []byte(c.text)); err != nil {
		return nil, err
	}
	return c, c.check(ctx)
}

// check returns an error unless the claim still holds.
func (c *claim) check(ctx context.Context) error {
	text, err := readClaim(ctx, c.target, c.seriesFile)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s has lost its files during the backup: check that its disk is mounted (%w)", c.target, err)
	case err == nil && text != c.text && c.seriesFile.FileSeries == archive.ContinuousClaimFiles:
		return fmt.Errorf("%w %s", ErrSuperseded, c.target)
	case err == nil && text != c.text:
		return fmt.Errorf("a newer kring backup has taken over %s", c.target)
	}
	return err
}

// readClaim returns the text of the claim in a file of its series; empty if there is a later file.
func readClaim(ctx context.Context, t target.Target, s archive.SeriesFile) (string, error) {
	b, err := t.Get(ctx, s.File(), 0, maxClaimBytes)
	if err != nil {
		return "", err
	}
	if _, err := t.Get(ctx, s.Name(s.Number+1), 0, 1); !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, target.ErrRefused) {
		return "", err // a bucket may deny access to what does not exist
	}
	return string(b), nil
}

// filePrefix returns how the names of a run's data files begin. If the claim does not say that, all names match.
func filePrefix(claimText string) string {
	if len(claimText) <= runIDLength || !strings.HasSuffix(claimText, claimSuffix) {
		return "data-"
	}
	return "data-" + claimText[:runIDLength]
}

func (c *claim) newDataName(encrypted bool) string {
	if encrypted {
		return filePrefix(c.text) + rand.Text() + ".age"
	}
	return filePrefix(c.text) + rand.Text() + ".zst"
}
