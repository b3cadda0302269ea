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

// completionTimeout limits how long a shell waits for names from a gateway.
const completionTimeout = time.Second

// Completions for files and directories. Where these are not used, shells offer no files.
var (
	completeFiles       = cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault)
	completeDirectories = cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs)
	completeYAMLFiles   = cobra.FixedCompletions([]string{"yaml", "yml"}, cobra.ShellCompDirectiveFilterFileExt)
)

func oneOf(words ...string) cobra.CompletionFunc {
	return cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp)
}

// flagCompletions complete the values of flags, by the flags' names.
var flagCompletions = map[string]cobra.CompletionFunc{
	config.FileFlag: completeYAMLFiles, "data": completeDirectories, "dir": completeDirectories, "binaries": completeDirectories,
	"json": completeFiles, "html": completeFiles, "csv": completeFiles, "hlog": completeFiles, "markdown": completeFiles, "acks": completeFiles,
	"output": oneOf(output.Table, output.JSON), "log-format": oneOf("text", "json"), "log-level": oneOf("debug", "info", "warn", "error"),
	"guard": oneOf("on", "off"), "target": oneOf(lab.Targets()...), "workload": oneOf(lab.Workloads()...),
	"encrypt-to": completeFiles, "decrypt-with": completeFiles, "s3-addressing": oneOf("auto", "path", "virtual"), "s3-sse": oneOf("AES256", "aws:kms"),
	"node": completeNodeNames(-1), "accept-missing": completeNodeNames(-1),
}

// argumentCompletions complete the arguments of commands, by the commands' paths.
var argumentCompletions = map[string]cobra.CompletionFunc{
	"kring drain": completeNodeNames(-1), "kring undrain": completeNodeNames(1), "kring remove": completeNodeNames(-1), "kring replace": completeNodeNames(2),
	"kring weight": completeNodeNames(1), "kring zone": completeNodeNames(1), "kring coordinator accept-missing": completeNodeNames(-1),
	"kring coordinator remove": completeCoordinatorNames, "kring coordinator replace": completeCoordinatorNames,
	"kring dev kill": completeDevMembers, "kring dev start": completeDevMembers,
	"kring coordinator backup": completeFiles, "kring coordinator restore": completeFiles, "kring bench report": completeFiles, "kring bench diff": completeFiles,
	"kring recover salvage": completeDirectories,
	"kring bench scenario":  cobra.FixedCompletions(lab.Scenarios(), cobra.ShellCompDirectiveDefault),
}

// registerCompletions registers the completions for the flags and arguments of cmd and its subcommands.
func registerCompletions(cmd *cobra.Command) {
	if !cmd.HasParent() {
		cmd.CompletionOptions.SetDefaultShellCompDirective(cobra.ShellCompDirectiveNoFileComp)
	}
	if values, ok := argumentCompletions[cmd.CommandPath()]; ok {
		cmd.ValidArgsFunction = values
	}
	for _, flags := range []*pflag.FlagSet{cmd.Flags(), cmd.PersistentFlags()} {
		flags.VisitAll(func(f *pflag.Flag) {
			values, ok := flagCompletions[f.Name]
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
		registerCompletions(sub)
	}
}

// completeNodeNames completes that many arguments with the names of the cluster's nodes; -1: all arguments.
func completeNodeNames(arguments int) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if arguments >= 0 && len(args) >= arguments {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		members := fetchMembers(cmd)
		names := make([]string, 0, len(members.Nodes))
		for i := range members.Nodes {
			names = append(names, members.Nodes[i].Node)
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

func completeCoordinatorNames(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	members := fetchMembers(cmd)
	names := make([]string, 0, len(members.Coordinators))
	for _, c := range members.Coordinators {
		names = append(names, c.ID)
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// fetchMembers requests the members from the gateway in --addr, KRING_ADDR or the file. Without an answer, it has none.
func fetchMembers(cmd *cobra.Command) *api.Members {
	addresses := []string{cli.DefaultAddr}
	if err := config.Apply(cmd, os.LookupEnv); err == nil {
		if given, err := cmd.Flags().GetStringSlice("addr"); err == nil {
			addresses = given
		} else if text := os.Getenv(config.EnvVarName("addr")); text != "" { // cmd has no flag --addr
			addresses = strings.Split(text, ",")
		}
	}
	c, err := rest.New(addresses)
	if err != nil {
		return &api.Members{}
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), completionTimeout)
	defer cancel()
	members, err := c.Members(ctx)
	if err != nil {
		return &api.Members{}
	}
	return members
}

// completeDevMembers completes with the members of the cluster on which kring dev kill and start would act.
func completeDevMembers(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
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
