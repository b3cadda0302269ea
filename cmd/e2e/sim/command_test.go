//go:build sim

package sim

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/commands/backup"
	"github.com/kringdb/kring/cmd/internal/commands/inspect"
	"github.com/kringdb/kring/cmd/internal/commands/keys"
	"github.com/kringdb/kring/cmd/internal/commands/operate"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/identity"
)

// result is the end of a command of kring.
type result struct {
	code   int
	output string // both streams
}

func (r result) err() error {
	if r.code == exit.OK {
		return nil
	}
	return fmt.Errorf("exit code %d: %s", r.code, lastLines(r.output, 3))
}

func lastLines(text string, count int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(len(lines)-count, 0):], " | ")
}

// commands returns the commands that the output has on lines of their own.
func (r result) commands() (all [][]string) {
	for line := range strings.Lines(r.output) {
		if words := strings.Fields(line); len(words) > 1 && words[0] == "kring" {
			all = append(all, words[1:])
		}
	}
	return all
}

// terminal collects the output of a command, and copies it to the logs.
type terminal struct {
	logs *logs
	name string

	mu   sync.Mutex
	text bytes.Buffer
}

func (t *terminal) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.logs.write(fmt.Sprintf("%8.3f   %s> %s\n", time.Since(t.logs.began).Seconds(), t.name, bytes.TrimSpace(b)))
	return t.text.Write(b)
}

// command runs a command of kring as process p. It adds those of the flags in defaults that the command has, unless args name them.
func (w *world) command(ctx context.Context, p *process, defaults map[string]string, args ...string) result {
	coordinator := &cobra.Command{Use: "coordinator"}
	coordinator.AddCommand(slices.Concat(operate.CoordinatorCommands(), backup.CoordinatorCommands())...)
	root := cli.NewRoot()
	cli.AddGroup(root, "all", "", slices.Concat(keys.Commands(), inspect.Commands(), operate.Commands(), backup.Commands(),
		[]*cobra.Command{operate.NewRecover(), coordinator})...)
	root.SetContext(ctx)
	found, _, err := root.Find(args)
	must(err)
	for name, value := range defaults {
		if found.Flags().Lookup(name) != nil && !slices.Contains(args, "--"+name) {
			args = append(slices.Clone(args), "--"+name, value)
		}
	}
	out, code := &terminal{logs: w.logs, name: found.Name()}, make(chan int, 1)
	p.spawn(func() { code <- cli.Execute(root, args, strings.NewReader(""), out, out) })
	var r result
	w.outside(func() { r.code = <-code })
	out.mu.Lock()
	defer out.mu.Unlock()
	r.output = out.text.String()
	return r
}

// flags returns the flags with which commands reach the cluster.
func (c *cluster) flags() map[string]string {
	flags := map[string]string{
		"addr": strings.Join(c.gateways(), ","), "coordinator": strings.Join(addressesOf(c.of(identity.Coordinator), "", grpcPort), ","),
	}
	if c.security != nil {
		flags["identity"] = c.security.file(identity.Admin)
	}
	return flags
}

// kring runs a command once, as the operator. Its arguments are valid, so it may fail only for the state of the cluster.
func (c *cluster) kring(args ...string) result {
	line := c.prefix + "kring " + strings.ReplaceAll(strings.Join(args, " "), c.dir, "")
	c.say("$ %s", line)
	ctx, cancel := context.WithTimeout(context.Background(), recoveryTimeout)
	defer cancel()
	r := c.command(ctx, c.desk, c.flags(), args...)
	c.say("  %s: %d: %.400s", line, r.code, lastLines(r.output, 2))
	c.check(truth, r.code != exit.Usage && !strings.Contains(r.output, "write at most"), "%s is refused as wrong usage: %s", line, r.output)
	return r
}

// insist repeats a command until it exits with 0. An earlier attempt may have had its effect without an answer. If the repeat then
// fails, its output must contain one of the texts in repeated.
func (c *cluster) insist(args []string, repeated ...string) (r result) {
	attempts := 0
	c.await("kring "+strings.Join(args, " ")+" succeeds", func() error {
		r, attempts = c.kring(args...), attempts+1
		if attempts > 1 && slices.ContainsFunc(repeated, func(text string) bool { return strings.Contains(r.output, text) }) {
			return nil
		}
		return r.err()
	})
	return r
}

func words(format string, args ...any) []string { return strings.Fields(fmt.Sprintf(format, args...)) }

// job is a command that runs as a service, on a machine of its own. Its supervisor repeats it after an error.
type job struct {
	*machine
	process *process
	stop    context.CancelFunc
	wanted  bool
	last    result
	wait    func() // waits for the end of the supervisor
}

func (c *cluster) startJob(args ...string) *job {
	c.say("$ %skring %s &", c.prefix, strings.Join(args, " "))
	j := &job{machine: &machine{ip: c.newAddress()}, wanted: true}
	j.wait = c.beside(func() {
		for j.wanted {
			var ctx context.Context
			ctx, j.stop = context.WithCancel(context.Background())
			j.process = c.newProcess(c.prefix+args[0], j.machine)
			j.last = c.command(ctx, j.process, c.flags(), args...)
			c.say("the job %skring %s has ended: %d: %.400s", c.prefix, args[0], j.last.code, lastLines(j.last.output, 2))
			if j.last.code == exit.OK && ctx.Err() == nil {
				j.wanted = false
			}
			j.stop()
			c.sleep(2 * restartAfter)
		}
	})
	c.sleep(time.Millisecond)
	return j
}

// end stops the job with SIGTERM.
func (j *job) end() {
	j.wanted = false
	j.stop()
	j.wait()
}
