package operate

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/internal/wording"
)

const rebalanceHelp = `Show the running moves, the remaining work, the limits, and which limit sets the pace.
For each node, show its copies and primaries now, and after all planned moves.`

func newRebalance() *cobra.Command {
	var preview rebalancePreview
	cmd := cli.GetCommand[api.Rebalance]{
		Use: "rebalance", Short: "Show, limit, pause and resume moves", Long: rebalanceHelp,
		Example:   "  kring rebalance\n  kring rebalance pause\n  kring rebalance limits --node-rate 20M --guard-p99 10ms",
		Arguments: cli.RangeArgs(0, 0, "no arguments"),
		Request:   cli.FixedPath(api.RebalancePath), PrintTable: printRebalance, RegisterFlags: preview.register, Override: preview.run,
	}.Command()
	cmd.AddCommand(
		newPause(),
		limitsCommand(&cobra.Command{
			Use: "resume", Short: "Resume moves", Long: "Resume moves after \"kring rebalance pause\".",
		}, func(l *api.Limits) error { l.Paused, l.BalancePaused = false, false; return nil }),
		newLimits(),
	)
	return cmd
}

func newPause() *cobra.Command {
	var balance bool
	cmd := &cobra.Command{
		Use: "pause", Short: "Pause moves for drains and balance",
		Long: `Start no new moves for drains and balance until "kring rebalance resume". Running moves finish, and
re-replication of partitions with too few copies continues.

With --balance, only the automatic balance stops: Kring acts on no new skew, and moves copies for balance only while an
operation runs. Drains and joins continue, and primaries still return after a restart.`,
		Example: "  kring rebalance pause\n  kring rebalance pause --balance",
	}
	cmd.Flags().BoolVar(&balance, "balance", false, "pause only the automatic balance")
	return limitsCommand(cmd, func(l *api.Limits) error {
		l.Paused, l.BalancePaused = l.Paused || !balance, l.BalancePaused || balance
		return nil
	})
}

// rebalancePreview has the flags for the dry run of kring rebalance.
type rebalancePreview struct {
	dryRun  bool
	request api.OperationRequest
}

func (p *rebalancePreview) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.BoolVar(&p.dryRun, "dry-run", false, "show each node at the end of the plan, and whether it gets there")
	f.Uint32Var(&p.request.Add, "add", 0, "with --dry-run: assume this many more nodes")
	f.StringVar(&p.request.Zone, "add-zone", "", "zone of the added nodes")
	f.Uint32Var(&p.request.Weight, "add-weight", 0, "weight of the added nodes; 0: 100")
}

func (p *rebalancePreview) run(cmd *cobra.Command, flags *cli.ClientFlags, format string) (bool, error) {
	r := p.request
	switch {
	case r.Add == 0 && r != api.OperationRequest{}:
		return true, exit.Usagef("--add-zone and --add-weight describe added nodes: give their number with --add")
	case !p.dryRun && r.Add > 0:
		return true, exit.Usagef("--add needs --dry-run: to add a node, start it with kring node")
	case !p.dryRun:
		return false, nil
	}
	r.Kind = "rebalance"
	return true, flags.WithClient(cmd, func(ctx context.Context, c *rest.Client) error { return dryRun(ctx, cmd, c, r, flags.Timeout, format) })
}

// limitsCommand makes cmd change some of the limits of moves, and print them all.
func limitsCommand(cmd *cobra.Command, change func(l *api.Limits) error) *cobra.Command {
	cmd.Args = cli.RangeArgs(0, 0, "no arguments")
	return cli.RequestCommand(cmd, printLimits, func(ctx context.Context, c *rest.Client, _ []string) (*api.Limits, error) {
		now, err := c.Rebalance(ctx)
		if err != nil {
			return nil, err
		}
		limits := now.Editable()
		if err := change(&limits); err != nil {
			return nil, err
		}
		if rate, floor := limits.NodeBytesPerSecond, limits.RepairFloorBytesPerSecond; rate != 0 && floor > rate {
			return nil, exit.Usagef("--repair-floor is %s/s, above the --node-rate of %s/s: give a lower one, or 0 for the default", output.Size(floor), output.Size(rate))
		}
		return c.SetLimits(ctx, limits)
	})
}

const limitsHelp = `Change the limits of moves, even of running ones. Limits that you do not give stay as they are. Without flags, the
command prints the limits.

Rates are in bytes a second: 20M is 20 MiB. While clients send requests, moves get a quarter of a node's CPU time, or
more if it is idle. --guard off lifts that limit. With --guard-p99, moves also slow down while the clients' p99 latency
is higher. Re-replication slows down only above twice that latency, and never below --repair-floor.

A move exceeds --node-rate if it could not otherwise gain on the writes to its partition, or would fill its sender's disk.`

func newLimits() *cobra.Command {
	var (
		perNode, all uint32
		rate, floor  string
		guard        string
		p99          time.Duration
	)
	cmd := &cobra.Command{
		Use: "limits", Short: "Show and change the limits of moves", Long: limitsHelp,
		Example: "  kring rebalance limits --node-rate 20M\n  kring rebalance limits --guard off --transfers-per-node 16",
	}
	f := cmd.Flags()
	f.Uint32Var(&perNode, "transfers-per-node", 0, "copies that a node receives, and sends, at once; 0: the default")
	f.Uint32Var(&all, "transfers", 0, "moves in the cluster at once; 0: the default")
	f.StringVar(&rate, "node-rate", "", "bytes a second that a node sends of existing copies, such as 20M; 0: the default")
	f.StringVar(&floor, "repair-floor", "", "bytes a second for re-replication that the throttle leaves to a node; 0: the default")
	f.StringVar(&guard, "guard", "", "whether moves make way for clients: on or off")
	f.DurationVar(&p99, "guard-p99", 0, "client p99 above which moves slow down; 0: no limit")
	return limitsCommand(cmd, func(l *api.Limits) error {
		for name, do := range map[string]func() error{
			"transfers-per-node": func() error { l.TransfersPerNode = perNode; return nil },
			"transfers":          func() error { l.Transfers = all; return nil },
			"node-rate":          func() error { return parseRate("--node-rate", rate, &l.NodeBytesPerSecond) },
			"repair-floor":       func() error { return parseRate("--repair-floor", floor, &l.RepairFloorBytesPerSecond) },
			"guard": func() error {
				on, err := parse.Bool(guard)
				if err != nil {
					return exit.Usagef("--guard %q: use on or off", guard)
				}
				l.Guard.Off = !on
				return nil
			},
			"guard-p99": func() error {
				if p99 < 0 {
					return exit.Usagef("--guard-p99 %s: must not be negative", p99)
				}
				l.Guard.P99Micros = uint64(p99.Microseconds())
				return nil
			},
		} {
			if !f.Changed(name) {
				continue
			}
			if err := do(); err != nil {
				return err
			}
		}
		return nil
	})
}

// parseRate sets into to the rate in text, in bytes a second.
func parseRate(flag, text string, into *uint64) error {
	n, err := parse.Rate(text)
	if err != nil {
		return exit.Usagef("%s %q: %w", flag, text, err)
	}
	*into = n
	return nil
}

func printLimits(w io.Writer, l *api.Limits) error {
	state := "run"
	switch {
	case l.Paused:
		state = "are paused, except for repair"
	case l.BalancePaused:
		state = "run, but the automatic balance is paused"
	}
	guard := "none; beside clients, moves get a share of the CPU time"
	switch {
	case l.Guard.Off:
		guard = "off"
	case l.Guard.P99Micros > 0:
		guard = (time.Duration(l.Guard.P99Micros) * time.Microsecond).String()
	}
	_, err := fmt.Fprintf(w, "moves         %s\nat once       %d a node, %d in the cluster\nrate          %s/s a node, for repair always %s/s\nguard (p99)   %s\n",
		state, l.TransfersPerNode, l.Transfers, output.Size(l.NodeBytesPerSecond), output.Size(l.RepairFloorBytesPerSecond), guard)
	return err
}

func clientsText(c *api.Clients) string {
	if c.Unknown {
		return "not known yet"
	}
	text := fmt.Sprintf("%.0f requests/s", c.RequestsPerSecond)
	if c.P99Micros > 0 {
		text += fmt.Sprintf(", p50 %s, p99 %s", microsText(c.P50Micros), microsText(c.P99Micros))
	}
	if c.ErrorsPerSecond > 0 {
		text += fmt.Sprintf(", %.1f errors/s", c.ErrorsPerSecond)
	}
	return text
}

func printRebalance(w io.Writer, r *api.Rebalance) error {
	if err := printLimits(w, &r.Settings); err != nil {
		return err
	}
	lines := []string{"clients       " + clientsText(&r.Clients)}
	if r.GuardMicros > 0 && r.LimitedBy == "" {
		lines[0] += fmt.Sprintf("; above %s moves slow down", microsText(r.GuardMicros))
	}
	left := "nothing"
	if r.MovesLeft > 0 {
		left = fmt.Sprintf("%s, about %s", wording.Plural(r.MovesLeft, "copy"), output.Size(r.BytesLeft))
		if r.BytesPerSecond > 0 {
			left += fmt.Sprintf(", at %s/s", output.Size(r.BytesPerSecond))
		}
		if r.EtaMillis > 0 {
			left += fmt.Sprintf(", %s left", durationText(time.Duration(r.EtaMillis)*time.Millisecond))
		}
		switch {
		case len(r.WaitsFor) > 0:
			left += "; waits for " + output.Escape(strings.Join(r.WaitsFor, ", "))
		case r.LimitedBy == "" && len(r.Transfers) > 0 && r.GuardShare < 1:
			left += fmt.Sprintf("; nodes may use %s of the rate", output.FinePercent(r.GuardShare))
		}
	}
	lines = append(lines, "left          "+left)
	if r.LimitedBy != "" {
		lines = append(lines, "              Limited by "+output.Escape(r.LimitedBy))
	}
	lines = append(lines, "")
	if _, err := fmt.Fprintln(w, strings.Join(lines, "\n")); err != nil {
		return err
	}
	if len(r.Transfers) > 0 {
		rows := make([][]string, len(r.Transfers))
		for i, t := range r.Transfers {
			done := output.Size(t.BytesDone)
			if t.BytesTotal > 0 {
				done = fmt.Sprintf("%s of %s", done, output.Size(t.BytesTotal))
			}
			rows[i] = []string{strconv.Itoa(int(t.Partition)), t.From, t.To, t.Reason, t.Phase, done, output.Size(t.BytesPerSecond) + "/s"}
			rows[i] = append(rows[i], accountText(t.Account)...)
		}
		if err := output.WriteTable(w, []string{"PARTITION", "FROM", "TO", "REASON", "PHASE", "DONE", "RATE", "LACKS", "KEEPS"}, rows); err != nil {
			return err
		}
		if _, err := fmt.Fprintln(w); err != nil {
			return err
		}
	}
	return printBalance(w, r.Nodes)
}

// accountText returns what the joiner of a move lacks, and what the move keeps on the sender's disk.
func accountText(a *api.Account) []string {
	if a == nil {
		return []string{"-", "-"}
	}
	lacks, keeps := output.Size(a.BytesLeft), output.Size(a.KeptBytes)
	switch {
	case a.ShrinksPerSecond > 0:
		lacks += ", shrinks"
	case a.ShrinksPerSecond < 0:
		lacks += ", grows"
	}
	if a.Hurries {
		keeps += ", hurries"
	}
	if a.Abandoned > 0 {
		keeps += fmt.Sprintf(", attempt %d", a.Abandoned+1)
	}
	return []string{lacks, keeps}
}

func microsText(micros uint64) string {
	d := time.Duration(micros) * time.Microsecond
	if d >= 10*time.Millisecond {
		return d.Round(time.Millisecond).String()
	}
	return d.Round(10 * time.Microsecond).String()
}
