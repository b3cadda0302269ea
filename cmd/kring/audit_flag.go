package main

import (
	"strings"

	"github.com/spf13/pflag"
)

const auditFlagName = "audit-writes"

// auditFlag is --audit-writes, which gateways, nodes and kring dev have.
type auditFlag []string

func (f *auditFlag) register(flags *pflag.FlagSet) {
	flags.StringSliceVar((*[]string)(f), auditFlagName, nil,
		"prefixes below which each write of a client is logged with its sender, such as users/; * for all keys")
}

// prefixes returns the prefixes. Users may write users/* for users/.
func (f *auditFlag) prefixes() (all []string) {
	for _, p := range *f {
		all = append(all, strings.TrimSuffix(p, "*"))
	}
	return all
}

// args returns the arguments with which kring dev passes the flag on.
func (f *auditFlag) args() (args []string) {
	for _, p := range *f {
		args = append(args, "--"+auditFlagName, `"`+p+`"`)
	}
	return args
}
