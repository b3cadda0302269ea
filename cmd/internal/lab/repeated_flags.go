package lab

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kringdb/kring/cmd/internal/exit"
)

// countedValue counts how often a flag is set. Set cannot refuse a repeat, because completion parses the flags twice.
type countedValue struct {
	pflag.Value
	name  string
	count int
}

// Set implements pflag.Value.
func (v *countedValue) Set(text string) error {
	v.count++
	return v.Value.Set(text)
}

// refuseRepeatedFlags makes it an error to repeat a flag that takes no list, in all commands below cmd. Otherwise the
// last one would silently decide what is measured.
func refuseRepeatedFlags(cmd *cobra.Command) {
	for _, below := range cmd.Commands() {
		refuseRepeatedFlags(below)
	}
	var values []*countedValue
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if _, isList := f.Value.(pflag.SliceValue); !isList {
			v := &countedValue{Value: f.Value, name: f.Name}
			f.Value, values = v, append(values, v)
		}
	})
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		for _, v := range values {
			switch {
			case v.count <= 1:
			case v.name == "workload":
				return exit.Usagef("--workload is given %d times: write one mix, such as get=80,put=20", v.count)
			default:
				return exit.Usagef("--%s is given %d times: give it once", v.name, v.count)
			}
		}
		return run(cmd, args)
	}
}
