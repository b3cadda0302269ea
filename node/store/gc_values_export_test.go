package store

import "context"

// Collect runs one round of the collector now.
func Collect(s Store) error {
	d := s.(*diskStore)
	if _, _, err := d.collector.runRound(context.Background()); err != nil {
		return err
	}
	_, err := d.collector.removeRetired()
	return err
}

// ValueFileBytes returns the size of the value files.
func ValueFileBytes(s Store) int64 {
	_, bytes := s.(*diskStore).valueFiles.usage()
	return bytes
}
