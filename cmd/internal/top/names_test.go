package top

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestShortNamesStayDistinct(t *testing.T) {
	for names, want := range map[string]string{
		"n1 kring-node-6":                                        "n1 kring-node-6",
		"prod-kring-node-1 prod-kring-node-19 n4":                "…node-1 …node-19 n4",
		"prodkringstorage1 prodkringstorage19":                   "…rage1 …rage19",
		"ip-10-0-1-23.ec2.internal ip-10-0-2-23.ec2.internal":    "ip-10-0-1… ip-10-0-2…",
		"eu-kring-node-1 us-kring-node-1 eu-kring-node-2":        "eu-kring-node-1 us-kring-node-1 eu-kring-node-2",
		"prod-kring-node-1 prod-kring-node-1- prod-kring-node-2": "prod-kring-node-1 prod-kring-node-1- prod-kring-node-2",
	} {
		all := strings.Fields(names)
		short := shortenNames(all, 12)
		for i := range all {
			all[i] = short.displayName(all[i])
		}
		assert.Equal(t, want, strings.Join(all, " "))
	}
}

func TestLongNamesCostNoColumnsWhereThereIsRoom(t *testing.T) {
	text, err := json.Marshal(draining(t))
	require.NoError(t, err)
	var long Snapshot
	require.NoError(t, json.Unmarshal(regexp.MustCompile(`\bn(\d)\b`).ReplaceAll(text, []byte("prod-kring-node-1$1")), &long))
	view := func(s *Snapshot, width int) string {
		return viewOf(s, Options{Width: width, Height: 24, Location: time.UTC})
	}
	golden(t, "long-names-80x24", view(&long, 80)+"\n")

	titles := func(s *Snapshot) []string {
		return strings.Fields(regexp.MustCompile(`(?m)^NODE .*`).FindString(view(s, 160)))
	}
	assert.Equal(t, titles(draining(t)), titles(&long))
	assert.NotContains(t, view(&long, 160), "…node")
}

func TestTheWorstNodeComesFirst(t *testing.T) {
	s := many(t)
	for i := range 12 {
		s.Members.Value.Nodes[i].Sidelined = true
	}
	assert.Regexp(t, `(?m)^NODE .*\nn18 +down.*\nn1 +sidelined`, viewOf(s, Options{Width: 80, Height: 24}))
}
