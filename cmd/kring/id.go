package main

import (
	"os"

	"github.com/spf13/pflag"
)

// idFlag registers --id. usage describes the default, because the name of this machine would look like a constant.
func idFlag(flags *pflag.FlagSet, id *string, usage string) {
	flags.StringVar(id, "id", hostName(), usage)
	flags.Lookup("id").DefValue = ""
}

func hostName() string {
	name, err := os.Hostname()
	if err != nil {
		return ""
	}
	return name
}
