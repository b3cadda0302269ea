package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
)

// addSettings adds the settings and the tokens to a manifest, as far as it gets them. The keys matter more.
func (r *backupRun) addSettings(ctx context.Context, m *archive.Manifest) (err error) {
	if r.Control == nil {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, archive.CoordinatorTimeout)
	defer cancel()
	var s archive.SavedSettings
	if s.Cluster, s.Limits, err = r.Control.Settings(limited); err == nil {
		s.DefaultTTLs, err = r.Control.DefaultTTLs(limited)
	}
	if err != nil {
		r.Notify(fmt.Sprintf("this backup lacks the cluster's settings and tokens: %v", err))
		return context.Cause(ctx)
	}
	switch list, err := r.Control.Tokens(limited); {
	case errors.Is(err, archive.ErrNotAdmin):
	case err != nil:
		r.Notify(fmt.Sprintf("this backup lacks the cluster's tokens: %v", err))
	default:
		s.Open, m.HasTokens = list == nil, list != nil
		if s.Access, err = proto.Marshal(list); err != nil {
			return err
		}
	}
	b, err := json.Marshal(s)
	if err != nil {
		return err
	}
	m.Settings, err = archive.Pack(b, r.PublicKeys)
	return err
}
