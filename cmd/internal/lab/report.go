package lab

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/bench/report"
	"github.com/kringdb/kring/bench/scenarios"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
)

const reportHelp = `Turn a result that was saved with --json into a self-contained HTML page. Depending on the
benchmark, the page shows:

  - the verdict, and latency by percentile
  - throughput and latency over time, with the cluster's events
  - CPU and memory of the members
  - the steps and moves of a scenario, or the knee of a sweep

If the file has several results, as after --repeat, the page lists their verdicts and then shows each one. To get the
page directly, pass --html to the benchmark.`

func newReport() *cobra.Command {
	var path string
	cmd := &cobra.Command{
		Use: "report RESULT", Short: "Turn a saved result into an HTML page", Long: reportHelp,
		Example: `  kring bench run --workload a --rate 2000 --json a.json
  kring bench report a.json --html a.html`,
		Args: cli.RangeArgs(1, 1, "the file that --json wrote"),
		RunE: func(cmd *cobra.Command, args []string) error {
			pages, err := readPages(args[0])
			if err != nil {
				return err
			}
			var b bytes.Buffer
			if err := report.WriteAll(&b, pages); err != nil {
				return exit.Usagef("%s: %w", args[0], err)
			}
			files := OutputFiles{Command: cmd}
			to, err := files.Open("html", cmp.Or(path, "-"))
			if err == nil {
				_, err = b.WriteTo(to)
			}
			return errors.Join(err, files.Close())
		},
	}
	cmd.Flags().StringVar(&path, "html", "", "file to write (default: standard output)")
	return cmd
}

func pageOfRun(r *bench.Result) report.Document {
	title := fmt.Sprintf("Workload %s on %s", workloadTitle(r.Settings), r.Target.Name)
	return report.Document{Title: title, Result: r}
}

func pageOfSweep(r *bench.SweepResult) report.Document {
	title := fmt.Sprintf("How much of workload %s does %s hold?", workloadTitle(r.Settings), r.Target.Name)
	return report.Document{Title: title, Sweep: r}
}

// workloadTitle abbreviates a mix, which the subtitle has in full.
func workloadTitle(s bench.Settings) string {
	if n := strings.Count(s.Workload, ","); n > 0 {
		return fmt.Sprintf("with %d operations", n+1)
	}
	return s.Workload
}

// readPages returns a page for each result in a file.
func readPages(path string) (pages []report.Document, err error) {
	documents, err := readDocuments(path)
	if err != nil {
		return nil, err
	}
	for _, document := range documents {
		page, err := pageOf(path, document)
		if err != nil {
			return nil, err
		}
		pages = append(pages, page)
	}
	return pages, nil
}

// pageOf returns the page of one result from path. It recognizes the kind of result by its fields.
func pageOf(path string, document []byte) (report.Document, error) {
	decode := func(v any) error {
		if err := json.Unmarshal(document, v); err != nil {
			return exit.Usagef("%s is no result of kring bench: %v", path, err)
		}
		return nil
	}
	var kind struct {
		Format  int             `json:"format"`
		Steps   json.RawMessage `json:"steps"`
		Seconds json.RawMessage `json:"seconds"`
		Done    json.RawMessage `json:"scenario_steps"`
	}
	if err := decode(&kind); err != nil {
		return report.Document{}, err
	}
	switch {
	case kind.Format != bench.ResultFormat:
		return report.Document{}, exit.Usagef("%s has format %d, this program reads %d", path, kind.Format, bench.ResultFormat)
	case kind.Done != nil:
		var r scenarios.Report
		if err := decode(&r); err != nil {
			return report.Document{}, err
		}
		if r.Scenario == nil || r.Result == nil {
			return report.Document{}, exit.Usagef("%s is no complete result of kring bench scenario", path)
		}
		return r.Page(), nil
	case kind.Steps != nil:
		var r bench.SweepResult
		err := decode(&r)
		return pageOfSweep(&r), err
	case kind.Seconds != nil:
		var r bench.Result
		err := decode(&r)
		return pageOfRun(&r), err
	}
	return report.Document{}, exit.Usagef("%s is no result of kring bench run or scenario", path)
}
