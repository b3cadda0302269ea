package client_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/kringdb/kring/ring/client"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(withCluster{m}) }

// withCluster starts a cluster for the examples and then runs the tests.
type withCluster struct{ tests *testing.M }

func (w withCluster) Run() int {
	address, stop := client.StartMemoryCluster()
	defer stop()
	seeds = client.StaticSeeds(address)
	return w.tests.Run()
}
