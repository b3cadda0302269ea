package store

import (
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/ring"
)

// membership has the small files that tie a store to its cluster. They depend on neither the log nor Pebble.
type membership struct {
	fs         vfs.FS
	dir        string
	onSettings func(ring.Settings) error // called at the start, and before new settings are stored
	// logEndAtOpen is how far the log was durable when the store was opened (membership_lineage.go).
	logEndAtOpen uint64

	mu                   sync.Mutex
	identity             Identity
	settings             ring.Settings // content of SETTINGS; zero: unknown
	maxIgnoredMapVersion uint64        // content of RESTORED; 0: there is no such file
	starts               startIDs
}

// loadAndRecordStart reads the files and counts a start of the store with this identity.
func (m *membership) loadAndRecordStart(id Identity) (err error) {
	if m.settings, err = readSettings(m.fs, m.dir); err != nil {
		return err
	}
	if m.starts, err = recordStart(m.fs, m.dir, m.settings.Level >= clusterlevel.ValueFiles); err != nil {
		return err
	}
	if err := m.onSettings(m.settings); err != nil {
		return err
	}
	if m.maxIgnoredMapVersion, err = readRestored(m.fs, m.dir); err != nil {
		return err
	}
	if id.Boot == 0 { // 1 after Replace, for which the cluster has accepted a start
		id.Boot = uint64(len(m.starts.earlier))
	}
	id.Boot++
	m.identity = id
	return writeIdentity(m.fs, m.dir, id)
}

func (m *membership) Identity() Identity {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.identity
}

// repairFiles writes each damaged file again from memory. It passes each result to report, and ends if that returns an
// error.
func (m *membership) repairFiles(report func(rewritten string, err error) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	files := map[string][]byte{identityFile: encodeIdentity(m.identity), startsFile: m.starts.encode()}
	if m.settings != (ring.Settings{}) {
		files[settingsFile] = encodeSettings(m.settings)
	}
	if m.maxIgnoredMapVersion != 0 {
		files[restoredFile] = encodeRestored(m.maxIgnoredMapVersion)
	}
	for name, content := range files {
		if err := report(repairTextFile(m.fs, m.dir, name, content)); err != nil {
			return err
		}
	}
	return nil
}
