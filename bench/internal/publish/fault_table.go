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
	const slow = "each sync takes 100 ms"
	t := table.Table{Header: []string{"fault", "measurement", "Kring", "etcd"}, Rows: [][]string{
		{
			"a host is killed", "slowest response, failed requests", keep(kring.Cell("none", "after a kill")),
			fmt.Sprintf("leader: %s; follower: %s", keep(etcd.Cell("the leader", "after a kill")), keep(etcd.Cell("a follower", "after a kill"))),
		},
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
