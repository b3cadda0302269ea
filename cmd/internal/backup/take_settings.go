package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// addSettings adds the settings of a cut to a manifest, as far as it gets them. The keys matter more.
func (r *backupRun) addSettings(ctx context.Context, m *archive.Manifest, cut *kringv1.BackupPositions) error {
	s := new(archive.SavedSettings)
	m.Restoring = len(cut.GetRestoring()) > 0
	if r.Control != nil {
		limited, cancel := context.WithTimeout(ctx, archive.CoordinatorTimeout)
		defer cancel()
		if err := fetchLimits(limited, r.Control, s); err != nil {
			r.Notify(fmt.Sprintf("this backup lacks the cluster's settings and tokens: %v", err))
		} else if err := fetchTokens(limited, r.Control, s); err != nil && !errors.Is(err, archive.ErrNotAdmin) {
			r.Notify(fmt.Sprintf("this backup lacks the cluster's tokens: %v", err))
		}
	}
	if ctx.Err() != nil || !s.HasLimits() && !m.Restoring {
		return context.Cause(ctx)
	}
	b, err := json.Marshal(s.At(cut))
	if err != nil {
		return err
	}
	m.HasTokens = len(s.Access) > 0
	m.Settings, err = archive.Pack(b, r.PublicKeys)
	return err
}

// fetchLimits sets the parts of s that need no administrator. After an error, s is unchanged.
func fetchLimits(ctx context.Context, from archive.SettingsClient, s *archive.SavedSettings) error {
	cluster, limits, err := from.Settings(ctx)
	if err != nil {
		return err
	}
	rules, err := from.DefaultTTLs(ctx) // for the cuts of a gateway of 0.14.0
	if err == nil {
		s.Cluster, s.Limits, s.DefaultTTLs = cluster, limits, rules
	}
	return err
}

// fetchTokens sets the tokens of s. After an error, s is unchanged.
func fetchTokens(ctx context.Context, from archive.SettingsClient, s *archive.SavedSettings) error {
	list, err := from.Tokens(ctx)
	if err != nil {
		return err
	}
	access, err := proto.Marshal(list)
	if err == nil {
		s.Access, s.Open = access, len(access) == 0
	}
	return err
}
