package faults

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWatchersNoticeGapsAndDisorder(t *testing.T) {
	one, two := Change{Event: "put", Key: "k", Value: "1", Version: 1}, Change{Event: "put", Key: "k", Value: "2", Version: 3}
	gone := Change{Event: "delete", Key: "k", Version: 2}
	for name, test := range map[string]struct {
		streams [][]Change
		good    bool
	}{
		"all":                   {[][]Change{{one, gone, two}}, true},
		"repeats after resume":  {[][]Change{{one, gone}, {one, gone, two}}, true},
		"repeats in one stream": {[][]Change{{one, gone, gone, two}}, false},
		"a lost delete":         {[][]Change{{one}, {two}}, false},
		"a late delete":         {[][]Change{{one, two}, {gone, two}}, false},
	} {
		w := newWatchWorkload(&workloadEnv{config: LoadConfig{Watchers: 1}}, nil)
		c := w.allClients[0]
		c.keyState("k").ackedChanges = []string{"1", "", "2"}
		for _, stream := range test.streams {
			versions := map[string]uint64{}
			for _, change := range stream {
				c.recordChange(change, versions)
			}
		}
		require.Equal(t, test.good, c.checkAllChangesSeen() == nil && w.everyChangeCheck.result().Violations == 0, name)
	}
}
