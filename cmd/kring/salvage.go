package main

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/internal/datadir"
	"github.com/kringdb/kring/internal/wording"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
)

const salvageHelp = `Copy the readable part of a damaged data directory into a new one, as a source for 'kring recover'. FROM is a
directory that a node has marked as damaged (it contains the file QUARANTINED) or moved aside (quarantine-N). No
process may use it. TO must not exist.

Each partition is copied completely or not at all, with the log's entries up to the first damage. FROM stays
unchanged.

Then start a node with TO and the name given by --id, and run 'kring recover': it lists the new node's copies beside
all others. Once all copies are in sync, remove the new node with 'kring remove'.`

func newSalvage() *cobra.Command {
	var id string
	cmd := &cobra.Command{
		Use:   "salvage FROM TO",
		Short: "Copy the readable part of a damaged data directory",
		Long:  salvageHelp,
		Example: "  kring recover salvage /var/lib/kring/n1/quarantine-1 \\\n" +
			"      /var/lib/kring/n1-saved --id n1-saved",
		Args: cli.RangeArgs(2, 2, "FROM and TO"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if id == "" {
				return exit.Usagef("no --id: name the new node, such as --id n1-saved")
			}
			datadir.CreatePrivately()
			return salvage(cmd.OutOrStdout(), args[0], args[1], ring.NodeID(id))
		},
	}
	cmd.Flags().StringVar(&id, "id", "", "ID for the new node; it must be unused")
	return cmd
}

// checkSalvage refuses directories that were named by mistake. The store would create files in from. After it, to holds
// only what this run writes, so an error may advise deleting it.
func checkSalvage(from, to string) error {
	source, err := datadir.ListNames(from)
	if err != nil {
		return err
	}
	target, err := datadir.ListNames(to)
	switch {
	case err != nil:
		return err
	case datadir.BelongsToRole(datadir.Coordinator, source) && !datadir.BelongsToRole(datadir.Node, source):
		return fmt.Errorf("%s is the data directory of a coordinator: name that of a node, or its quarantine-N", from)
	case !slices.Contains(source, "data") && !slices.Contains(source, "log"):
		return fmt.Errorf("%s holds no data of a node: name its data directory, or its quarantine-N", from)
	case len(target) > 0:
		return fmt.Errorf("%s is not empty: name a new directory", to)
	}
	return nil
}

func salvage(w io.Writer, from, to string, id ring.NodeID) error {
	if err := checkSalvage(from, to); err != nil {
		return err
	}
	found, damage, err := store.Salvage(from, to, store.Options{Node: id, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return fmt.Errorf("%w; delete %s before another attempt", err, to)
	}
	var rows [][]string
	copied := 0
	for _, p := range found {
		if p.Err != nil {
			rows = append(rows, []string{fmt.Sprint(p.Partition), "", "", "cannot be read: " + output.Printable(p.Err.Error())})
			continue
		}
		copied++
		rows = append(rows, []string{fmt.Sprint(p.Partition), fmt.Sprint(p.Keys), fmt.Sprint(p.Last), "copied"})
	}
	if err := output.WriteTable(w, []string{"PARTITION", "KEYS", "LAST ENTRY", "RESULT"}, rows); err != nil {
		return err
	}
	if damage != nil {
		fmt.Fprintf(w, "The log or the list of tables is damaged, and data may be missing: %s\n", output.Printable(damage.Error()))
	}
	if copied == 0 {
		return errors.New("no partition can be read")
	}
	_, err = fmt.Fprintf(w, "%s copied. Start a node with --id %s --data %s, then run kring recover.\n",
		wording.Plural(copied, "partition"), wording.ShellWord(string(id)), wording.ShellWord(to))
	return err
}
