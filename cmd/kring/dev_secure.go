package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/coordinators"
	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/cmd/internal/service"
	"github.com/kringdb/kring/internal/durable"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/access"
)

// tokenFile is the file with the administrator's token, in the cluster's directory.
const tokenFile = "token"

const devIdentityDays = 3650

// secureTopology gives a new cluster identities, and its first gateway an address for HTTPS.
func secureTopology(t *local.Topology, dir string) error {
	a, err := identity.NewAuthority(local.ClusterName, devIdentityDays*24*time.Hour)
	if err != nil {
		return err
	}
	t.Identities = filepath.Join(dir, "identities")
	if err := identity.Write(t.Identities, a.Identities(), a.ClientCAs()); err != nil {
		return err
	}
	l, err := service.Listen("127.0.0.1:0", false)
	if err != nil {
		return err
	}
	t.FirstWithRole(local.Gateway).HTTPS = l.Addr().String()
	return l.Close()
}

// authorize makes this process an administrator of a secure cluster. At the first start, it creates the token.
func (d *devSession) authorize(ctx context.Context) error {
	t := d.cluster.Topology()
	if t.Identities == "" {
		return nil
	}
	path := filepath.Join(d.dir, tokenFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		text, err = d.createFirstToken(ctx, path)
	}
	if err != nil {
		return err
	}
	return errors.Join(os.Setenv(rest.TokenVariable, strings.TrimSpace(string(text))), os.Setenv("KRING_CA", filepath.Join(t.Identities, "ca.pem")))
}

func (d *devSession) createFirstToken(ctx context.Context, path string) (text []byte, err error) {
	t := d.cluster.Topology()
	options, err := identity.AdminOptions(filepath.Join(t.Identities, "admin.pem"), identity.Coordinator)
	if err != nil {
		return nil, err
	}
	c, err := coordinators.Open([]string{t.FirstWithRole(local.Coordinator).Listen}, options...)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	secret, hash, err := access.NewSecret()
	if err != nil {
		return nil, err
	}
	_, err = coordinators.CallAccess(ctx, c, &kringv1.PutTokenRequest{Token: &kringv1.Token{
		Name: "dev", Hash: hash, Admin: true, CreatedUnixMillis: time.Now().UnixMilli(),
	}}, kringv1.AccessServiceClient.PutToken)
	if err != nil {
		return nil, err
	}
	return []byte(secret), durable.WriteFile(path, []byte(secret+"\n"), 0o600)
}
