package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Errors of AbandonStream.
var (
	ErrNoStream    = errors.New("the cluster expects no continuous backup")
	ErrWhichStream = errors.New("the cluster expects several continuous backups")
)

// AbandonStream tells the coordinators to no longer expect the stream into a target. locations are the ways to write that
// target. Without any, it means the only stream, or that of an older release, which has no name.
func AbandonStream(ctx context.Context, c Cluster, locations ...string) error {
	notes, err := c.Note(ctx, &kringv1.NoteBackupRequest{})
	if err != nil {
		return err
	}
	if notes.GetStreamUnixMillis() == 0 {
		return ErrNoStream
	}
	var names []string
	for _, n := range notes.GetStreams() {
		names = append(names, n.GetTarget().GetName())
	}
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	req := &kringv1.NoteBackupRequest{ForgetStream: true}
	i := slices.IndexFunc(locations, func(location string) bool { return slices.Contains(names, TargetName(location)) })
	switch {
	case i >= 0:
		req.StreamTarget = &kringv1.StreamTarget{Name: TargetName(locations[i])}
	case len(locations) > 0 && len(names) > 0:
		return fmt.Errorf("%w into %s, but into %s", ErrNoStream, locations[0], strings.Join(names, ", "))
	case len(names) > 1 && names[0] != "":
		return fmt.Errorf("%w: give one of the targets %s", ErrWhichStream, strings.Join(names, ", "))
	}
	_, err = c.Note(ctx, req)
	return err
}
