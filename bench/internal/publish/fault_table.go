package main

import (
	"errors"
	"fmt"

	"github.com/kringdb/kring/internal/table"
)

// publishFaultTable needs the figures of the part ailments.
func publishFaultTable(dir, pages string) error {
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
	kills, err := readSheet(dir, "failovers")
	if err != nil {
		return err
	}
	afterKills := func(measurement, column string) []string {
		cell := func(killed string) string { return keep(kills.Cell(killed, column)) }
		return []string{
			"a host is killed", measurement, cell("a node of Kring"),
			fmt.Sprintf("leader: %s; follower: %s", cell("etcd's leader"), cell("a follower of etcd")),
		}
	}
	const slow = "each sync takes 100 ms"
	t := table.Table{Header: []string{"fault", "measurement", "Kring", "etcd"}, Rows: [][]string{
		afterKills("failed requests", "failed requests"),
		afterKills("slowest successful response, median of the kills", "slowest response, median"),
		{
			"a host needs 100 ms for each sync", "writes 10 s later, p50 / p99 in ms", keep(kring.Cell(slow, "write")),
			fmt.Sprintf("leader: %s; follower: %s", keep(etcd.Cell(slow, "slow leader: write")), keep(etcd.Cell(slow, "slow follower: write"))),
		},
	}}
	if failures != nil {
		return failures
	}
	return replaceSection(pages, "strain", t.Markdown())
}
