package lab

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/cli/clitest"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/internal/testkit/virtual"
)

// TestSettingIsUsedOrRefused runs the command with a file, a variable and flags. want is a part of the run's settings
// and its warnings, or of the refusal.
func TestSettingIsUsedOrRefused(t *testing.T) {
	const stages = "bench run: {stages: [1s:5]}"
	for _, test := range []struct {
		file, variable, flags string
		code                  int
		want                  string
	}{
		{"bench: {run: {rate: 3}}", "", "--duration 1", exit.OK, "open 3"},
		{"bench: {rate: 3, workers: 2}", "", "--duration 1", exit.OK, "open 3"},
		{"{rate: 1, bench: {rate: 2, run: {rate: 3}}}", "", "--duration 1", exit.OK, "open 3"},
		{"{closed: 1, bench: {rate: 2}}", "", "--duration 1", exit.OK, "open 2"},
		{"{bench: {run: {rate: 3}}, bench run: {rate: 4}}", "", "", exit.Usage, "rate is given twice"},
		{"bench: {rnu: {rate: 3}}", "", "", exit.Usage, "bench has no flag --rnu, did you mean run?"},
		{"bench: {run: {workers: 3}}", "", "", exit.Usage, "bench run has no flag --workers"},

		{stages, "", "--duration 1", exit.Usage, "load.yaml: line 1) and --duration: give one of them"},
		{stages, "KRING_DURATION=1", "", exit.Usage, "--duration (KRING_DURATION)"},
		{stages, "", "--rate 0", exit.Usage, "above 0"},
		{stages, "", "--closed 0", exit.Usage, "above 0"},
		{stages, "", "--stages=", exit.Usage, "--stages"},
		{stages, "", "--sweep=false", exit.OK, "open 5 1s:5"},
		{stages, "KRING_RATE=3", "--duration 1", exit.OK, "open 3"},
		{"{duration: 9, closed: 2, sweep: true, sweep-growth: 2}", "", "--stages 1s:5", exit.OK, "open 5 1s:5"},
		{"bench run: {closed: 2}", "", "--rate 3 --duration 1", exit.OK, "open 3"},
		{"bench run: {rate: 3, max-lag: 1}", "", "--closed 2 --duration 0.1", exit.OK, "closed 0"},
		{"bench run: {reads: 100%, load: true}", "", "--stages 1s:5 --no-load", exit.OK, "1s:5 put"},
		{"bench run: {rate: 3, closed: 2}", "", "", exit.Usage, "give one of them"},

		{"", "", "--outstanding 2", exit.Usage, "no effect without --rate or --stages or --sweep"},
		{"bench: {p99-limit: 1ms}", "", "", exit.Usage, "no effect without --sweep"},
		{"", "", "--hot-keys 1%", exit.Usage, "without --distribution hotspot"},
		{"zone: a", "", "--stages 1s:5", exit.OK, "no effect without --target client"},

		{"", "", "--rate 1.000", exit.Usage, "thousands"},
		{"", "", "--duration 1.000", exit.Usage, "thousands"},
		{"", "", "--stages 1s:1.000", exit.Usage, "1.000"},
		{"", "", "--value-size 1.000", exit.Usage, "1.000"},
		{"", "", "--max-failed 1.000", exit.Usage, "1.000"},
	} {
		t.Run(test.file+test.variable+test.flags, func(t *testing.T) {
			t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
			if name, value, ok := strings.Cut(test.variable, "="); ok {
				t.Setenv(name, value)
			}
			virtual.Run(t, func(t *testing.T) {
				code, out, errs := kring(strings.Fields(fmt.Sprintf(
					"bench run --workload put --keys 1 --quiet --json - --addr %s --config %s %s",
					clitest.Serve(t, acceptAfterDelay), clitest.File(t, "load.yaml", test.file), test.flags))...)
				require.Equal(t, test.code, code, errs)
				if code == exit.OK {
					var r bench.Result
					require.NoError(t, json.Unmarshal([]byte(out), &r))
					errs += fmt.Sprintln(r.Settings.Loop, r.Settings.Rate, r.Settings.Stages, r.Settings.Workload)
				}
				require.Contains(t, errs, test.want)
			})
		})
	}
}
