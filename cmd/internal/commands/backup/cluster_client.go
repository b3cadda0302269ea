package backup

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/coordinators"
	"github.com/kringdb/kring/cmd/internal/rest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// backupCluster is an archive.Cluster and an archive.SettingsClient. Older gateways do not serve the hashes of tokens,
// so it then calls the coordinators.
type backupCluster struct {
	*rest.BackupClient
	flags *cli.ClientFlags
}

func newBackupCluster(f *cli.ClientFlags, c *rest.Client, parallel int) backupCluster {
	return backupCluster{c.BackupClientWithTokenFile(f.Timeout, parallel, f.TokenFile), f}
}

func (c backupCluster) Tokens(ctx context.Context) (*kringv1.AccessList, error) {
	list, err := c.BackupClient.Tokens(ctx)
	if p := (*rest.Problem)(nil); errors.As(err, &p) && p.Status == http.StatusForbidden {
		return nil, archive.ErrNotAdmin
	}
	if !errors.Is(err, rest.ErrOlderGateway) {
		return list, err
	}
	err = c.onCoordinators(ctx, func(ctx context.Context, direct *coordinators.Client) error {
		resp, err := coordinators.CallAccess(ctx, direct, &kringv1.ListTokensRequest{}, kringv1.AccessServiceClient.ListTokens)
		list = resp.GetList()
		return err
	})
	return list, err
}

func (c backupCluster) PutToken(ctx context.Context, token *kringv1.Token) error {
	if err := c.BackupClient.PutToken(ctx, token); !errors.Is(err, rest.ErrOlderGateway) {
		return err
	}
	return c.onCoordinators(ctx, func(ctx context.Context, direct *coordinators.Client) error {
		_, err := coordinators.CallAccess(ctx, direct, &kringv1.PutTokenRequest{Token: token}, kringv1.AccessServiceClient.PutToken)
		return err
	})
}

// onCoordinators calls do with the coordinators that the gateway names.
func (c backupCluster) onCoordinators(ctx context.Context, do func(context.Context, *coordinators.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, c.flags.Timeout)
	defer cancel()
	f := coordinators.Flags{Gateways: c.flags.Addresses, CA: c.flags.CA, TokenFile: c.flags.TokenFile}
	addresses, err := f.AddressesFromGateway(ctx)
	if err != nil {
		return err
	}
	options, err := f.DialOptions()
	if err != nil {
		return err
	}
	direct, err := coordinators.Open(addresses, options...)
	if err != nil {
		return err
	}
	if err = errors.Join(do(ctx, direct), direct.Close()); err != nil {
		return fmt.Errorf("the gateway runs an older release, so this machine must reach the coordinators: %w", err)
	}
	return nil
}
