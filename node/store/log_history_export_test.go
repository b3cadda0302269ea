package store

// IndexPast indexes all of the past now.
func IndexPast(s Store) {
	for s.(*diskStore).indexHistorySegment() {
		continue
	}
}
