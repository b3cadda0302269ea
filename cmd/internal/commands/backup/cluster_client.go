package backup

import (
	"context"
	"errors"
	"net/http"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/rest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// backupCluster is an archive.Cluster and an archive.SettingsClient.
type backupCluster struct{ *rest.BackupClient }

func newBackupCluster(f *cli.ClientFlags, c *rest.Client, parallel int) backupCluster {
	return backupCluster{c.BackupClientWithTokenFile(f.Timeout, parallel, f.TokenFile)}
}

func (c backupCluster) Tokens(ctx context.Context) (*kringv1.AccessList, error) {
	list, err := c.BackupClient.Tokens(ctx)
	if p := (*rest.Problem)(nil); errors.As(err, &p) && p.Status == http.StatusForbidden {
		return nil, archive.ErrNotAdmin
	}
	return list, err
}
