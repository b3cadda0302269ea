package main

import "github.com/kringdb/kring/cmd/internal/cli"

const defaultAddr = cli.DefaultAddr

// Short names for what most commands use.
var (
	arguments   = cli.Arguments
	isTerminal  = cli.IsTerminal
	outputFlag  = cli.OutputFlag
	secretFlags = cli.SecretFlags
)
