package importer

import (
	"fmt"

	"github.com/kringdb/kring/cmd/internal/rest"
)

// importStats counts what an import has stored.
type importStats struct {
	keys             keySet
	stored           uint64
	refused          int
	replaced         uint64 // records that have replaced an earlier one of the file
	firstReplacement string // place of the first of them
}

// addBatch adds the records of a chunk. It returns the number of keys that are new.
func (is *importStats) addBatch(s *batchSender) uint64 {
	before := is.keys.count
	for i, stored := range s.stored {
		if !stored || rest.IsNonFinalPart(s.records[i].Text) {
			continue
		}
		is.stored++
		if !is.keys.add(s.records[i].KeyHash) {
			is.replaced++
			if is.firstReplacement == "" {
				is.firstReplacement = s.records[i].Location()
			}
		}
	}
	is.refused += s.refusedCount
	return is.keys.count - before
}

// report says which records have replaced others, and after an error, what is stored.
func (is *importStats) report(notify func(string), err error) {
	if err != nil && is.stored > 0 {
		text := fmt.Sprintf("stored: %d records with %d keys", is.stored, is.keys.count)
		if is.refused > 0 {
			text += fmt.Sprintf("; refused by the cluster: %d", is.refused)
		}
		notify(text)
	}
	if is.replaced == 0 {
		return
	}
	least := ""
	if is.keys.full() {
		least = "at least "
	}
	notify(fmt.Sprintf("%s%d of %d records have replaced earlier ones with the same key, the first in %s", least, is.replaced, is.stored, is.firstReplacement))
}

// keySet finds repeated keys by their hashes. It grows up to maxSlots, and then knows only the keys that it has.
type keySet struct {
	slots []uint64 // open addressing; 0: free
	used  int
	count uint64 // keys that were new
}

const (
	initialSlots = 1 << 12
	maxSlots     = 1 << 22 // 32 MiB, for 3 million keys
)

func (k *keySet) full() bool { return len(k.slots) == maxSlots && k.used >= maxSlots/4*3 }

// add reports whether a key is new.
func (k *keySet) add(hash uint64) bool {
	if hash == 0 {
		hash = 1
	}
	if k.used >= len(k.slots)/4*3 && len(k.slots) < maxSlots {
		old := k.slots
		k.slots = make([]uint64, max(2*len(old), initialSlots))
		for _, h := range old {
			if h != 0 {
				k.slots[k.slot(h)] = h
			}
		}
	}
	i := k.slot(hash)
	if k.slots[i] == hash {
		return false
	}
	k.count++
	if !k.full() {
		k.slots[i] = hash
		k.used++
	}
	return true
}

// slot returns where a hash is, or the free place for it.
func (k *keySet) slot(hash uint64) uint64 {
	mask := uint64(len(k.slots) - 1)
	i := hash & mask
	for k.slots[i] != 0 && k.slots[i] != hash {
		i = (i + 1) & mask
	}
	return i
}
