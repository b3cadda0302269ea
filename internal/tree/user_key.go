package tree

// UserKey maps a stored key to the key that users know. Whatever lists or counts keys must use it, because pages are no keys.
//
// An ordinary key maps to itself. A page, an anchor or a mark maps to the key of its collection, which the anchor names. read
// returns the value of a stored key, with "" for an absent one. The result is nil if the anchor names no key, or if read is nil.
// So a caller that only omits pages passes nil.
func UserKey(stored []byte, read func(key string) string) []byte {
	if HiddenPrefixOf(stored) == "" {
		return stored
	}
	name, _, ok := ParseKey(string(stored))
	if !ok || read == nil {
		return nil
	}
	anchor, ok := ParseAnchor(read(name.AnchorKey()))
	if !ok {
		return nil
	}
	return []byte(anchor.Key)
}

// PagedBytes returns the size of the items that a head keeps in pages, and the name of its tree. The size of a collection is this
// plus the length of its head. If the value is no valid head, the name is empty.
func PagedBytes(head string) (bytes uint64, name Name) {
	h, ok := ParseHead(head)
	if !ok || !h.HasPages() {
		return 0, h.Name
	}
	_, weight := h.Totals()
	return uint64(weight), h.Name
}

// RemovedBytes returns by how many bytes the items of a collection shrink from one head to the next. If a value is no valid head, the
// result is 0.
func RemovedBytes(head, next string) int {
	before, wasHead := ParseHead(head)
	after, isHead := ParseHead(next)
	if !wasHead || !isHead {
		return 0
	}
	_, had := before.Totals()
	_, has := after.Totals()
	return had - has
}
