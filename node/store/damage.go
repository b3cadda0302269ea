package store

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/internal/repair"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/tablerepair"
)

// maxDamagedValues limits how many damaged values are listed. A search of their files finds the others later.
const maxDamagedValues = 1 << 16

// damageTracker lists the pieces that wait for a repair (repair.go). The list is only a hint. Checksums make each read of a
// damaged piece fail, whether the piece is listed or not.
type damageTracker struct {
	foundCh chan struct{} // capacity 1

	repairedCount, fetchedBytes atomic.Uint64

	mu           sync.Mutex      // no other lock is taken while it is held
	tables       map[uint64]bool // indexed by number
	files        map[uint64]bool // value files by number; true: its damaged values are yet to be searched
	values       map[valuePointer]*damagedValue
	cachedReport *repair.Report // nil: outdated
}

// damagedValue is a separated value that cannot be read.
type damagedValue struct {
	dataKey      []byte
	repairFailed bool
	lost         bool // all other in-sync replicas have reported it as damaged, too
}

func (t *damageTracker) init() {
	t.foundCh = make(chan struct{}, 1)
	t.tables, t.files, t.values = make(map[uint64]bool), make(map[uint64]bool), make(map[valuePointer]*damagedValue)
}

// update runs f with the lock.
func (t *damageTracker) update(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cachedReport = nil
	f()
}

func (t *damageTracker) notifyFound() { notify(t.foundCh) }

func (t *damageTracker) recordTable(number uint64) {
	t.update(func() {
		if !t.tables[number] {
			t.tables[number] = true
			t.notifyFound()
		}
	})
}

// recordFile has a value file searched for damaged values.
func (t *damageTracker) recordFile(number uint64) {
	t.update(func() {
		if !t.files[number] {
			t.files[number] = true
			t.notifyFound()
		}
	})
}

// recordValue lists a value. It returns false if the list is full.
func (t *damageTracker) recordValue(dataKey []byte, at valuePointer) (listed bool) {
	t.update(func() {
		if t.values[at] == nil && len(t.values) < maxDamagedValues {
			t.values[at] = &damagedValue{dataKey: bytes.Clone(dataKey)}
		}
		listed = t.values[at] != nil
	})
	return listed
}

// lookupValue returns what is known of a value; zero: it is not listed.
func (t *damageTracker) lookupValue(at valuePointer) damagedValue {
	t.mu.Lock()
	defer t.mu.Unlock()
	if v := t.values[at]; v != nil {
		return *v
	}
	return damagedValue{}
}

// hasFile reports whether a value file may have damaged values that are still needed.
func (t *damageTracker) hasFile(number uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, ok := t.files[number]
	return ok
}

// summary returns the report. It is cached, because each heartbeat asks for it.
func (t *damageTracker) summary() repair.Report {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.cachedReport == nil {
		t.cachedReport = t.buildReport()
	}
	r := *t.cachedReport
	r.Repaired, r.FetchedBytes = t.repairedCount.Load(), t.fetchedBytes.Load()
	return r
}

func (t *damageTracker) buildReport() *repair.Report {
	r := &repair.Report{Pending: len(t.tables), DamagedTables: len(t.tables)}
	for _, unsearched := range t.files {
		if unsearched {
			r.Pending++
		}
	}
	for _, v := range t.values {
		if v.lost {
			r.LostKeys = append(r.LostKeys, v.dataKey[dataKeyPrefixBytes:])
		} else {
			r.Pending++
		}
	}
	slices.SortFunc(r.LostKeys, bytes.Compare)
	r.LostValues, r.LostKeys = len(r.LostKeys), r.LostKeys[:min(len(r.LostKeys), repair.MaxLostKeys)]
	return r
}

// The damage file is text (text_file.go). It lists the damaged tables and value files, so that a restart continues their
// repair. Older releases ignore it.
const (
	damageFile           = "DAMAGE"
	damageFormat         = "kring-damage 1"
	maxSavedDamagedFiles = 1024 // file numbers of each kind; the next check finds the others
)

func (t *damageTracker) encode() []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	list := func(set map[uint64]bool) string {
		var numbers []string
		for number := range set {
			numbers = append(numbers, strconv.FormatUint(number, 10))
		}
		slices.Sort(numbers)
		return strings.Join(numbers[:min(len(numbers), maxSavedDamagedFiles)], " ")
	}
	return encodeText(damageFormat, textField{"tables", list(t.tables)}, textField{"values", list(t.files)})
}

func (t *damageTracker) decode(b []byte) error {
	values, err := decodeText(b, damageFormat, "tables", "values")
	if err != nil {
		return err
	}
	for i, record := range []func(uint64){t.recordTable, t.recordFile} {
		for text := range strings.FieldsSeq(values[i]) {
			number, err := strconv.ParseUint(text, 10, 64)
			if err != nil {
				return err
			}
			record(number)
		}
	}
	return nil
}

func (t *damageTracker) load(fs vfs.FS, dir string) error {
	b, found, err := readText(fs, dir, damageFile)
	if err != nil || !found {
		return err
	}
	return t.decode(b)
}

// valueError is a failed read of a separated value.
type valueError struct {
	ptr     valuePointer
	dataKey []byte // nil: not known
	error
}

func (e *valueError) Unwrap() error { return e.error }

// localDamageError is damage that has not stopped the store.
type localDamageError struct {
	text    string
	wrapped []error
}

func (e *localDamageError) Error() string   { return e.text }
func (e *localDamageError) Unwrap() []error { return e.wrapped }

func newLocalDamageError(cause error, kinds ...error) error {
	text := strings.ReplaceAll(cause.Error(), "; "+diskio.CorruptionAdvice, "")
	return &localDamageError{text: text + "; " + repair.ErrAwaitingRepair.Error(), wrapped: append(kinds, ErrCorrupt, repair.ErrAwaitingRepair)}
}

func isLocalDamage(err error) bool { return errors.Is(err, repair.ErrAwaitingRepair) }

// recordIfLocalDamage records the damage that err proves, if it lies within one value or table. It then returns an
// error for which isLocalDamage is true. It returns any other err as it is.
func (d *diskStore) recordIfLocalDamage(err error) error {
	if err == nil || isLocalDamage(err) || errors.Is(err, ErrClosed) || d.salvaging {
		return err
	}
	var value *valueError
	table, inTable := tablerepair.TableOf(err)
	switch inValue := errors.As(err, &value); {
	case !inValue && !inTable, !Damaged(Confirm(d.options.FS, diskio.WrapPebbleError(err))):
		return err
	case inTable:
		d.damage.recordTable(table)
		return newLocalDamageError(err)
	}
	known := d.damage.lookupValue(value.ptr)
	if known.lost {
		text := fmt.Sprintf("the value of key %q is damaged, and %v: overwrite or delete the key", known.dataKey[dataKeyPrefixBytes:], repair.ErrLost)
		return &localDamageError{text: text, wrapped: []error{ErrCorrupt, repair.ErrAwaitingRepair, repair.ErrValueDamaged, repair.ErrLost}}
	}
	if known.dataKey == nil {
		if value.dataKey != nil {
			d.damage.recordValue(value.dataKey, value.ptr)
		}
		d.damage.recordFile(value.ptr.file)
		d.damage.notifyFound()
	}
	return newLocalDamageError(err, repair.ErrValueDamaged)
}

// tolerateLocalDamage is recordIfLocalDamage for work that can be skipped. It returns nil if the damage is local.
func (d *diskStore) tolerateLocalDamage(err error) error {
	if err = d.recordIfLocalDamage(err); isLocalDamage(err) {
		return nil
	}
	return err
}
