package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
)

func TestStoppedGatewayIsNoMember(t *testing.T) {
	c, address := startSmallCluster(t, 1, 2)
	members := func() string {
		_, out, _ := kring("members", "--addr", address)
		return out
	}
	await.Until(t, "g2 is a member", func() bool { return strings.Contains(members(), "\ng2 ") })
	require.NoError(t, c.Stop("g2"))
	stopped := time.Now()
	await.Until(t, "g2 is gone", func() bool { return !strings.Contains(members(), "\ng2 ") })
	require.Less(t, time.Since(stopped), 30*time.Second, "a silent gateway expires after a minute")
	require.Contains(t, members(), "\ng1 ")
}
