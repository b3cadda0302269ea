package archive

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// FileSeries names a file that is overwritten. In a target that forbids overwrites, each new content gets the next number.
type FileSeries struct{ stem, extension string }

var (
	ClaimFiles           = FileSeries{"writer", ""}
	ContinuousClaimFiles = FileSeries{"streamer", ""} // a backup beside a continuous backup does not stop it
	CheckpointFiles      = FileSeries{"unfinished", ".json"}
)

// Name returns the name of a file of the series. The first one has the number 0.
func (s FileSeries) Name(number int) string {
	if number == 0 {
		return s.stem + s.extension
	}
	return s.stem + "-" + strconv.Itoa(number) + s.extension
}

func (s FileSeries) number(name string) (int, bool) {
	n, err := strconv.Atoi(strings.TrimSuffix(strings.TrimPrefix(name, s.stem+"-"), s.extension))
	if err != nil || n < 0 {
		n = 0
	}
	return n, name == s.Name(n)
}

// Has reports whether the named file belongs to the series.
func (s FileSeries) Has(name string) bool {
	_, ok := s.number(name)
	return ok
}

// Newest returns the file of the series that counts in a listing.
func (s FileSeries) Newest(sizes Listing) SeriesFile {
	newest := SeriesFile{FileSeries: s}
	for name := range sizes {
		if n, ok := s.number(name); ok {
			newest.Number, newest.Exists = max(newest.Number, n), true
		}
	}
	return newest
}

// SeriesFile is the newest file of a series.
type SeriesFile struct {
	FileSeries
	Number    int
	Exists    bool
	Immutable bool // the target has refused an overwrite
}

// File returns the present name of the file.
func (s *SeriesFile) File() string { return s.Name(s.Number) }

// Put overwrites the file. If the target refuses that, it writes the next file of the series.
func (s *SeriesFile) Put(ctx context.Context, t target.Target, data []byte) error {
	if !s.Immutable {
		err := t.Put(ctx, s.File(), data)
		if !s.Exists || !errors.Is(err, target.ErrRefused) {
			s.Exists = s.Exists || err == nil
			return err
		}
	}
	s.Number, s.Immutable = s.Number+1, true
	return t.Put(ctx, s.File(), data)
}
