package store

// IndexHistory indexes the whole history now.
func IndexHistory(s Store) {
	for s.(*diskStore).indexHistorySegment() {
		continue
	}
}
