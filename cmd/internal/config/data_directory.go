package config

import (
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/kringdb/kring/internal/datadir"
)

const roleAnnotation = "kring_role" // the flag names the data directory of a member with this role

// MarkDataDirectory marks a flag that names the data directory of a role. At the top level of the file, the setting applies
// to all roles of the machine. So each role then uses a folder of its own in that directory, unless the directory
// already belongs to it.
func MarkDataDirectory(flags *pflag.FlagSet, name string, role datadir.Role) {
	if err := flags.SetAnnotation(name, roleAnnotation, []string{string(role)}); err != nil {
		panic(err) // there is no such flag
	}
}

// roleDirectory returns the value that a setting at the top level has for one command.
func roleDirectory(flag *pflag.Flag, dir string) (string, error) {
	role := flag.Annotations[roleAnnotation]
	if len(role) == 0 || dir == "" {
		return dir, nil
	}
	names, err := datadir.ListNames(dir)
	if err != nil {
		return "", err
	}
	if datadir.BelongsToRole(datadir.Role(role[0]), names) {
		return dir, nil
	}
	return filepath.Join(dir, role[0]), nil
}
