package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/coordinator"
	"github.com/kringdb/kring/internal/parse"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const (
	stateLayout   = "coordinators-20060102T150405.000Z"
	maxStateBytes = 1 << 30
)

var stateNamePattern = regexp.MustCompile(`^coordinators-\d{8}T\d{6}\.\d{3}Z$`)

// stateLocation is where a backup of the coordinators' state is: a single file, or a target.
type stateLocation struct {
	file   string        // "-": standard output
	target target.Target // nil: use file

	endpoint  string // see targetHistory
	newTarget bool   // the earlier backups may be gone
}

// openStateLocation takes a local path for a file, unless it is a directory or ends with a slash. Its errors are usage errors.
func openStateLocation(location string, o target.Options) (stateLocation, error) {
	if location == "-" {
		return stateLocation{file: location}, nil
	}
	place, err := target.Parse(location, o.OnlyExisting)
	if err != nil {
		return stateLocation{}, exit.With(exit.Usage, err)
	}
	info, err := os.Stat(place.Path)
	isDirectory := strings.HasSuffix(location, "/") || err == nil && info.IsDir()
	if place.Bucket == "" && !isDirectory {
		if strings.HasPrefix(location, "~") || strings.Contains(location, "://") {
			location = place.Path
		}
		return stateLocation{file: location}, nil
	}
	t, err := target.Open(location, o)
	return stateLocation{target: t, endpoint: o.Endpoint}, exit.With(exit.Usage, err)
}

func (l stateLocation) store(ctx context.Context, cmd *cobra.Command, b []byte, header *kringv1.BackupHeader) error {
	description := describeBackup(header)
	if crypt.IsEncrypted(b) {
		description += ", encrypted"
	}
	if l.target == nil {
		return storeBackup(cmd, l.file, b, description)
	}
	name := time.UnixMilli(header.GetUnixMillis()).UTC().Format(stateLayout)
	history, owner := newTargetHistory(l.endpoint), "coordinators of "+header.GetClusterId()
	if history.has(owner, l.target) && !l.newTarget {
		files, err := l.target.List(ctx)
		if err != nil {
			return err
		}
		if len(files) == 0 {
			return vanishedError(l.target)
		}
	}
	if err := l.target.Put(ctx, name, b); err != nil {
		return err
	}
	history.record(cmd.ErrOrStderr(), owner, l.target)
	_, err := fmt.Fprintf(cmd.OutOrStdout(), "%s/%s: %s, %d bytes\n", l.target, name, description, len(b))
	return err
}

// loadState returns a decrypted and checked backup of the coordinators.
func loadState(ctx context.Context, location string, o target.Options, secret *secretKeyFlag) ([]byte, error) {
	keys, err := secret.read()
	if err != nil {
		return nil, err
	}
	b, err := readState(ctx, location, o)
	if err == nil && crypt.IsEncrypted(b) {
		b, err = keys.Decrypt(b)
	}
	if errors.Is(err, crypt.ErrWrongKey) {
		return nil, errors.New("the backup is encrypted: give --decrypt-with FILE, with a secret key that fits")
	}
	if err != nil {
		return nil, err
	}
	_, b, err = coordinator.ReadBackup(bytes.NewReader(b))
	return b, err
}

// readState reads a file, an object, or the newest backup in a target.
func readState(ctx context.Context, location string, o target.Options) ([]byte, error) {
	folder, name := path.Split(location)
	if !strings.HasPrefix(strings.ToLower(location), "s3://") || !stateNamePattern.MatchString(name) {
		folder, name = location, ""
	}
	p, err := openStateLocation(folder, o)
	switch {
	case err != nil:
		return nil, err
	case p.target == nil:
		return parse.File(p.file, maxStateBytes)
	case name == "":
		sizes, err := p.target.List(ctx)
		if err != nil {
			return nil, err
		}
		names := slices.DeleteFunc(slices.Collect(maps.Keys(sizes)), func(name string) bool { return !stateNamePattern.MatchString(name) })
		if len(names) == 0 {
			return nil, exit.With(exit.NotFound, fmt.Errorf("%s has no backup of the coordinators", p.target))
		}
		name = slices.Max(names)
	}
	return p.target.Get(ctx, name, 0, maxStateBytes)
}
