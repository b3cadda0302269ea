package main

import (
	"regexp"
	"testing"

	"github.com/kringdb/kring/internal/testkit/await"
)

func TestMembersShowTheirVersions(t *testing.T) {
	_, address := startSmallCluster(t, 1, 1)
	await.Until(t, "members of all roles show their version", func() bool {
		_, out, _ := kring("members", "--addr", address)
		return regexp.MustCompile(` VERSION\nc1 .* test\nn1 .* test\ng1 .* test\n`).MatchString(out)
	})
}
