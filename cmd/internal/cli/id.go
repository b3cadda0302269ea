package cli

import (
	"os"

	"github.com/spf13/pflag"
)

// IDFlag registers --id. usage describes the default, because the name of this machine would look like a constant.
func IDFlag(flags *pflag.FlagSet, id *string, usage string) {
	flags.StringVar(id, "id", HostName(), usage)
	flags.Lookup("id").DefValue = ""
}

// HostName returns the name of this machine; empty if it has none.
func HostName() string {
	name, err := os.Hostname()
	if err != nil {
		return ""
	}
	return name
}
