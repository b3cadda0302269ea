package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/kringdb/kring/internal/table"
)

// publishStrain needs the figures of the parts ailments and overload.
func publishStrain(dir, pages string) error {
	var failures error
	keep := func(text string, err error) string {
		failures = errors.Join(failures, err)
		return text
	}
	kring, err := readSheet(dir, "ailments")
	if err != nil {
		return err
	}
	etcd, err := readSheet(dir, "ailments-etcd")
	if err != nil {
		return err
	}
	const slow = "each sync takes 100 ms"
	t := table.Table{Header: []string{"strain", "figure", "Kring", "etcd"}, Rows: [][]string{
		{
			"a host is killed", "slowest answer, failed requests", keep(kring.Cell("none", "after a kill")),
			fmt.Sprintf("leader: %s; follower: %s", keep(etcd.Cell("the leader", "after a kill")), keep(etcd.Cell("a follower", "after a kill"))),
		},
		{
			"a host needs 100 ms for each sync", "writes 10 s later, p50 / p99 in ms", keep(kring.Cell(slow, "write")),
			fmt.Sprintf("leader: %s; follower: %s", keep(etcd.Cell(slow, "the leader is ill: write")), keep(etcd.Cell(slow, "a follower is ill: write"))),
		},
		{
			"three times the capacity", "writes that succeed, of the capacity; writes with an unknown outcome",
			keep(overloaded(dir, "Kring, REST")), keep(overloaded(dir, "etcd")),
		},
	}}
	if failures != nil {
		return failures
	}
	return place(pages, "strain", t.Markdown())
}

// overloaded describes a system at three times its capacity, from the JSON of `kring bench overload`.
func overloaded(dir, title string) (string, error) {
	file, err := os.ReadFile(filepath.Join(dir, "overload.json"))
	if err != nil {
		return "", err
	}
	var report struct {
		Systems []struct {
			Title    string
			Capacity float64
			Steps    []struct {
				Times              float64 `json:"times_the_capacity"`
				Succeeded, Unknown float64
			}
		}
	}
	if err := json.Unmarshal(file, &report); err != nil {
		return "", fmt.Errorf("overload.json: %w", err)
	}
	for _, system := range report.Systems {
		for _, step := range system.Steps {
			if system.Title == title && step.Times == 3 {
				return fmt.Sprintf("%.0f%%; %.1f%%", 100*step.Succeeded/system.Capacity, 100*step.Unknown), nil
			}
		}
	}
	return "", fmt.Errorf("overload.json has no figures of %s at three times its capacity", title)
}
