package main

import (
	"context"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/lab"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

// completeWithin limits how long a shell waits for names from a gateway.
const completeWithin = time.Second

// Completions for files and directories. Where these are not used, shells offer no files.
var (
	files       = cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault)
	directories = cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs)
	yamlFiles   = cobra.FixedCompletions([]string{"yaml", "yml"}, cobra.ShellCompDirectiveFilterFileExt)
)

func oneOf(words ...string) cobra.CompletionFunc {
	return cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp)
}

// flagValues complete the values of flags, by the flags' names.
var flagValues = map[string]cobra.CompletionFunc{
	config.FileFlag: yamlFiles, "data": directories, "dir": directories, "binaries": directories,
	"json": files, "html": files, "csv": files, "hlog": files, "markdown": files, "acks": files,
	"output": oneOf(output.Table, output.JSON), "log-format": oneOf("text", "json"), "log-level": oneOf("debug", "info", "warn", "error"),
	"guard": oneOf("on", "off"), "target": oneOf(lab.Targets()...), "workload": oneOf(lab.Workloads()...),
	"encrypt-to": files, "decrypt-with": files, "s3-addressing": oneOf("auto", "path", "virtual"), "s3-sse": oneOf("AES256", "aws:kms"),
	"node": nodeNames(-1), "accept-missing": nodeNames(-1),
}

// argumentValues complete the arguments of commands, by the commands' paths.
var argumentValues = map[string]cobra.CompletionFunc{
	"kring drain": nodeNames(-1), "kring undrain": nodeNames(1), "kring remove": nodeNames(-1), "kring replace": nodeNames(2),
	"kring weight": nodeNames(1), "kring zone": nodeNames(1), "kring coordinator accept-missing": nodeNames(-1),
	"kring coordinator remove": coordinatorNames, "kring coordinator replace": coordinatorNames,
	"kring dev kill": devNames, "kring dev start": devNames,
	"kring coordinator backup": files, "kring coordinator restore": files, "kring bench report": files, "kring bench diff": files,
	"kring recover salvage": directories,
	"kring bench scenario":  cobra.FixedCompletions(lab.Scenarios(), cobra.ShellCompDirectiveDefault),
}

// complete registers the completions for the flags and arguments of cmd and its subcommands.
func complete(cmd *cobra.Command) {
	if !cmd.HasParent() {
		cmd.CompletionOptions.SetDefaultShellCompDirective(cobra.ShellCompDirectiveNoFileComp)
	}
	if values, ok := argumentValues[cmd.CommandPath()]; ok {
		cmd.ValidArgsFunction = values
	}
	for _, flags := range []*pflag.FlagSet{cmd.Flags(), cmd.PersistentFlags()} {
		flags.VisitAll(func(f *pflag.Flag) {
			values, ok := flagValues[f.Name]
			if _, done := cmd.GetFlagCompletionFunc(f.Name); !ok || done {
				return
			}
			if f.Name == "output" && f.DefValue == output.Raw {
				values = oneOf(output.Raw, output.JSON)
			}
			if err := cmd.RegisterFlagCompletionFunc(f.Name, values); err != nil {
				panic(err) // there is no such flag
			}
		})
	}
	for _, sub := range cmd.Commands() {
		complete(sub)
	}
}

// nodeNames completes that many arguments with the names of the cluster's nodes; -1: all arguments.
func nodeNames(arguments int) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if arguments >= 0 && len(args) >= arguments {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		members := membersFor(cmd)
		names := make([]string, 0, len(members.Nodes))
		for i := range members.Nodes {
			names = append(names, members.Nodes[i].Node)
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

func coordinatorNames(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	members := membersFor(cmd)
	names := make([]string, 0, len(members.Coordinators))
	for _, c := range members.Coordinators {
		names = append(names, c.ID)
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// membersFor requests the members from the gateway in --addr, KRING_ADDR or the file. Without an answer, it has none.
func membersFor(cmd *cobra.Command) *api.Members {
	addresses := []string{cli.DefaultAddr}
	if err := config.Apply(cmd, os.LookupEnv); err == nil {
		if given, err := cmd.Flags().GetStringSlice("addr"); err == nil {
			addresses = given
		} else if text := os.Getenv(config.Environment("addr")); text != "" { // cmd has no flag --addr
			addresses = strings.Split(text, ",")
		}
	}
	c, err := rest.New(addresses)
	if err != nil {
		return &api.Members{}
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), completeWithin)
	defer cancel()
	members, err := c.Members(ctx)
	if err != nil {
		return &api.Members{}
	}
	return members
}

// devNames completes with the members of the cluster on which kring dev kill and start would act.
func devNames(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	data, err := cmd.Flags().GetString("data")
	if err != nil || len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	state, err := local.FindDev(data)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	names := make([]string, 0, len(state.Members))
	for name := range state.Members {
		names = append(names, name)
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}
