package main

import (
	"fmt"

	"github.com/kringdb/kring/cmd/internal/local"
)

// checkNotRunning returns an error if another kring dev of this user runs the cluster in dir.
func checkNotRunning(dir string) error {
	states, err := local.RunningDevs()
	if err != nil {
		return nil //nolint:nilerr // the members lock their directories
	}
	for i := range states {
		if states[i].Data == dir {
			return fmt.Errorf("the cluster in %s is running already, at %s: use it, end it with Ctrl-C in its terminal, or name another --data",
				dir, states[i].Address)
		}
	}
	return nil
}
