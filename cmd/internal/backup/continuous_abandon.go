package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Errors of AbandonContinuous.
var (
	ErrNoContinuous = errors.New("the cluster expects no continuous backup")
	ErrWhichTarget  = errors.New("the cluster expects several continuous backups")
)

// AbandonContinuous tells the coordinators to no longer expect the continuous backup into a target. locations are the ways to write that
// target. Without any, it means the only continuous backup, or that of an older release, which has no name.
func AbandonContinuous(ctx context.Context, c archive.Cluster, locations ...string) error {
	notes, err := c.UpdateNotes(ctx, &kringv1.NoteBackupRequest{})
	if err != nil {
		return err
	}
	if notes.GetStreamUnixMillis() == 0 {
		return ErrNoContinuous
	}
	var names []string
	for _, n := range notes.GetStreams() {
		names = append(names, n.GetTarget().GetName())
	}
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	req := &kringv1.NoteBackupRequest{ForgetStream: true}
	i := slices.IndexFunc(locations, func(location string) bool { return slices.Contains(names, archive.TargetName(location)) })
	switch {
	case i >= 0:
		req.StreamTarget = &kringv1.StreamTarget{Name: archive.TargetName(locations[i])}
	case len(locations) > 0 && len(names) > 0:
		return fmt.Errorf("%w into %s, but into %s", ErrNoContinuous, locations[0], strings.Join(names, ", "))
	case len(names) > 1 && names[0] != "":
		return fmt.Errorf("%w: give one of the targets %s", ErrWhichTarget, strings.Join(names, ", "))
	}
	_, err = c.UpdateNotes(ctx, req)
	return err
}
