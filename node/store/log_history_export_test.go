package store

// IndexHistory indexes the whole history now.
func IndexPast(s Store) {
	for s.(*diskStore).indexHistorySegment() {
		continue
	}
}
