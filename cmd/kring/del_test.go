package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

func TestTouchAndDelPrefix(t *testing.T) {
	slowtest.Mark(t)
	address := startCluster(t, 3, 4)
	run := func(want int, line string) string {
		t.Helper()
		code, out, errs := kring(append(strings.Fields(line), "--addr="+address)...)
		require.Equal(t, want, code, "%s: %s", line, errs)
		return out + errs
	}
	run(exit.NotFound, "touch a/1 1h")
	run(exit.OK, "incr a/1 --ttl 1h")
	require.Contains(t, run(exit.OK, "ls -o json"), "expires")
	require.Contains(t, run(exit.OK, "touch a/1 --ttl 2h"), "expires in 2h0m0s, version ")
	run(exit.PreconditionFailed, "touch a/1 1h --if-version 999")
	run(exit.OK, "touch a/1 none")

	require.Contains(t, run(exit.Usage, "touch a/1"), "TTL is missing")

	// These variables are meant for put and import.
	t.Setenv("KRING_TTL", "1h")
	t.Setenv("KRING_PREFIX", "a/")
	run(exit.OK, "incr a/2")
	run(exit.OK, "del other")
	require.NotContains(t, run(exit.OK, "ls -o json"), "expires")
	for _, line := range []string{"del", "del --prefix=", "del a/1 --prefix a/", "del --prefix a/ --if-version 1", "touch a/1 0"} {
		run(exit.Usage, line)
	}
	require.Contains(t, run(exit.OK, "del --prefix a/*"), "leave out the *")
	require.Equal(t, "deleted 2 keys\n", run(exit.OK, "del --prefix a/"))
}
