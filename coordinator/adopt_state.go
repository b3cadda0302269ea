package coordinator

import (
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// pendingRestore returns what the coordinators wait for before they decide. It returns nil if they do not wait. The result
// must not be modified.
func (m *stateMachine) pendingRestore() *kringv1.CoordinatorSnapshot_Restored {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Restored
}

// clusterID returns the cluster id. It is known before the partition map is published.
func (m *stateMachine) clusterID() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Table.Settings.ClusterID
}
