package inspect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/jsontext"
)

var eventsHelp = fmt.Sprintf(`Print the newest %d events: members that started or failed, failovers, operations and settings. A change has a few
lines: its start, its progress, what it waits for, and its end. --moves adds the single moves and handovers.

With --follow, the command prints new events until Ctrl-C. It continues after failures of gateways (give several with
--addr) and coordinators, and neither loses nor repeats an event. With -o json, each event is one line, and the single
moves are always included.`,
	state.MaxEvents)

func newEvents() *cobra.Command {
	var a eventsFlags
	cmd := &cobra.Command{
		Use: "events", Short: "Show cluster events", Long: eventsHelp,
		Example: "  kring events --last 20\n  kring events --follow\n  kring events --after 208384 -o json", Args: cli.RangeArgs(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if a.last < 0 {
				return exit.Usagef("--last %d: must not be negative", a.last)
			}
			return a.WithClient(cmd, func(ctx context.Context, c *rest.Client) error {
				return printEvents(ctx, cmd, c, &a)
			})
		},
	}
	a.Register(cmd)
	cli.CheckedOutputFlag(cmd, &a.format)
	f := cmd.Flags()
	f.Uint64Var(&a.after, "after", 0, "only events after this ID")
	f.IntVar(&a.last, "last", 0, "only the newest N events; 0: all")
	f.BoolVar(&a.moves, "moves", false, "also print the single moves and handovers")
	f.BoolVarP(&a.follow, "follow", "f", false, "also print new events, until Ctrl-C")
	return cmd
}

// eventsFlags select the events to print.
type eventsFlags struct {
	cli.ClientFlags
	format string
	after  uint64
	last   int // 0: all
	follow bool
	moves  bool
}

// hides reports whether e is left out.
func (f *eventsFlags) hides(e api.Event) bool {
	return e.IsStep() && !f.moves && f.format != output.JSON
}

func printEvents(ctx context.Context, cmd *cobra.Command, c *rest.Client, a *eventsFlags) error {
	known, err := cli.CallWithTimeout(ctx, a.Timeout, func(ctx context.Context) (*api.Events, error) { return c.Events(ctx, a.after) })
	if err != nil {
		return err
	}
	take := func(e api.Event, lost bool) error {
		if lost {
			fmt.Fprintln(cmd.ErrOrStderr(), "kring: some events before the next one are no longer remembered")
		}
		if a.hides(e) {
			return nil
		}
		return printEvent(cmd.OutOrStdout(), a.format, &e)
	}
	events := slices.DeleteFunc(known.Events, a.hides)
	if a.last > 0 && len(events) > a.last {
		events, known.Lost = events[len(events)-a.last:], false
	}
	for i, e := range events {
		if err := take(e, known.Lost && i == 0); err != nil {
			return err
		}
	}
	if !a.follow {
		return nil
	}
	err = c.FollowEvents(ctx, known.NewestID, take)
	if errors.Is(err, context.Canceled) {
		return nil // the user pressed Ctrl-C
	}
	return err
}

func printEvent(w io.Writer, format string, e *api.Event) error {
	if format == output.JSON {
		return jsontext.WriteLine(w, e)
	}
	text := output.Printable(e.Text)
	if e.Operation != 0 {
		text += fmt.Sprintf(" (operation %d)", e.Operation)
	}
	_, err := fmt.Fprintf(w, "%s  %-13s  %s\n", e.Time.Local().Format("Jan 02 15:04:05.000"), e.Type, text)
	return err
}
