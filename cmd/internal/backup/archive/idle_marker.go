package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// An idle cluster gets few segments. So a standby could not tell it from a lost one without the pulse: a small file that says until
// when the state of the last segment has lasted. It lies in a folder, so that it is never the first file on a disk that is not mounted.
const (
	PulseName     = "idle/until"
	PulseLayout   = "%s %d %d" // folder, segments, Unix milliseconds
	maxPulseBytes = 128
)

// ReadPulse returns until when the state at end has lasted; zero: the pulse says nothing about that.
func ReadPulse(ctx context.Context, t target.Target, end Stretch) (time.Time, error) {
	b, err := t.Get(ctx, PulseName, 0, maxPulseBytes)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, target.ErrRefused) { // a bucket may deny access to what does not exist
		return time.Time{}, nil
	}
	if at, until, ok := ParsePulse(string(b)); ok && at == end {
		return until, err
	}
	return time.Time{}, err
}

func ParsePulse(text string) (at Stretch, until time.Time, ok bool) {
	var millis int64
	_, err := fmt.Sscanf(text, PulseLayout, &at.Folder, &at.Count, &millis)
	return at, TimeOf(millis), err == nil && text == fmt.Sprintf(PulseLayout, at.Folder, at.Count, millis)
}
