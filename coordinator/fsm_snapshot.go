package coordinator

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/kringdb/kring/coordinator/state"
)

// snapshot writes a state that no longer changes.
type snapshot struct{ state *state.State }

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	b, err := state.Encode(s.state)
	if err == nil {
		_, err = sink.Write(b)
	}
	if err != nil {
		if cerr := sink.Cancel(); cerr != nil {
			return fmt.Errorf("coordinator: snapshot: %w (and to cancel it: %w)", err, cerr)
		}
		return fmt.Errorf("coordinator: snapshot: %w", err)
	}
	return sink.Close()
}

func (snapshot) Release() {}
