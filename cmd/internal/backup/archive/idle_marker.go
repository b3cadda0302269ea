package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// An idle cluster gets few segments. So a standby could not tell it from a lost one without the idle marker: a small
// file that says until when the state of the last segment has lasted. It lies in a folder, so that it is never the
// first file on a disk that is not mounted.
const (
	IdleMarkerName     = "idle/until"
	IdleMarkerLayout   = "%s %d %d" // folder, segments, Unix milliseconds
	maxIdleMarkerBytes = 128
)

// ReadIdleMarker returns until when the state at end has lasted; zero: the idle marker says nothing about that.
func ReadIdleMarker(ctx context.Context, t target.Target, end SegmentRange) (time.Time, error) {
	b, err := t.Get(ctx, IdleMarkerName, 0, maxIdleMarkerBytes)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, target.ErrRefused) { // a bucket may deny access to what does not exist
		return time.Time{}, nil
	}
	if at, until, ok := ParseIdleMarker(string(b)); ok && at == end {
		return until, err
	}
	return time.Time{}, err
}

// ParseIdleMarker returns the last segment range that an idle marker names, and until when its state has lasted.
func ParseIdleMarker(text string) (at SegmentRange, until time.Time, ok bool) {
	var millis int64
	_, err := fmt.Sscanf(text, IdleMarkerLayout, &at.Folder, &at.Count, &millis)
	return at, TimeFromMillis(millis), err == nil && text == fmt.Sprintf(IdleMarkerLayout, at.Folder, at.Count, millis)
}
