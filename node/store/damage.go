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

// maxBadValues limits how many damaged values are listed. A search of their files finds the others later.
const maxBadValues = 1 << 16

// damage lists the pieces that wait for a repair (repair.go). The list is only a hint. Checksums make each read of a
// damaged piece fail, whether the piece is listed or not.
type damage struct {
	found chan struct{} // capacity 1

	repaired, fetchedBytes atomic.Uint64

	mu     sync.Mutex      // no other lock is taken while it is held
	tables map[uint64]bool // by number
	files  map[uint64]bool // value files by number; true: its damaged values are yet to be searched
	values map[pointer]*badValue
	report *repair.Report // nil: outdated
}

// badValue is a separated value that cannot be read.
type badValue struct {
	dataKey []byte
	tried   bool // a repair has failed
	lost    bool // all other in-sync replicas have reported it as damaged, too
}

func (m *damage) init() {
	m.found = make(chan struct{}, 1)
	m.tables, m.files, m.values = make(map[uint64]bool), make(map[uint64]bool), make(map[pointer]*badValue)
}

// change runs f with the lock.
func (m *damage) change(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.report = nil
	f()
}

func (m *damage) signal() { notify(m.found) }

func (m *damage) noteTable(number uint64) {
	m.change(func() {
		if !m.tables[number] {
			m.tables[number] = true
			m.signal()
		}
	})
}

// noteFile has a value file searched for damaged values.
func (m *damage) noteFile(number uint64) {
	m.change(func() {
		if !m.files[number] {
			m.files[number] = true
			m.signal()
		}
	})
}

// noteValue lists a value. It returns false if the list is full.
func (m *damage) noteValue(dataKey []byte, at pointer) (listed bool) {
	m.change(func() {
		if m.values[at] == nil && len(m.values) < maxBadValues {
			m.values[at] = &badValue{dataKey: bytes.Clone(dataKey)}
		}
		listed = m.values[at] != nil
	})
	return listed
}

// value returns what is known of a value; zero: it is not listed.
func (m *damage) value(at pointer) badValue {
	m.mu.Lock()
	defer m.mu.Unlock()
	if v := m.values[at]; v != nil {
		return *v
	}
	return badValue{}
}

// hasFile reports whether a value file may have damaged values that are still needed.
func (m *damage) hasFile(number uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, ok := m.files[number]
	return ok
}

// summary returns the report. It is cached, because each heartbeat asks for it.
func (m *damage) summary() repair.Report {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.report == nil {
		m.report = m.count()
	}
	r := *m.report
	r.Repaired, r.FetchedBytes = m.repaired.Load(), m.fetchedBytes.Load()
	return r
}

func (m *damage) count() *repair.Report {
	r := &repair.Report{Pending: len(m.tables), Tables: len(m.tables)}
	for _, unsearched := range m.files {
		if unsearched {
			r.Pending++
		}
	}
	for _, v := range m.values {
		if v.lost {
			r.LostKeys = append(r.LostKeys, v.dataKey[dataKeyPrefixBytes:])
		} else {
			r.Pending++
		}
	}
	slices.SortFunc(r.LostKeys, bytes.Compare)
	r.Lost, r.LostKeys = len(r.LostKeys), r.LostKeys[:min(len(r.LostKeys), repair.MaxLostKeys)]
	return r
}

// The damage file is text (text.go). It lists the damaged tables and value files, so that a restart continues their
// repair. Older releases ignore it.
const (
	damageFile   = "DAMAGE"
	damageFormat = "kring-damage 1"
	maxSaved     = 1024 // numbers of each kind; the next check finds the others
)

func (m *damage) encode() []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	list := func(set map[uint64]bool) string {
		var numbers []string
		for number := range set {
			numbers = append(numbers, strconv.FormatUint(number, 10))
		}
		slices.Sort(numbers)
		return strings.Join(numbers[:min(len(numbers), maxSaved)], " ")
	}
	return encodeText(damageFormat, textField{"tables", list(m.tables)}, textField{"values", list(m.files)})
}

func (m *damage) decode(b []byte) error {
	values, err := decodeText(b, damageFormat, "tables", "values")
	if err != nil {
		return err
	}
	for i, note := range []func(uint64){m.noteTable, m.noteFile} {
		for _, text := range strings.Fields(values[i]) {
			number, err := strconv.ParseUint(text, 10, 64)
			if err != nil {
				return err
			}
			note(number)
		}
	}
	return nil
}

func (m *damage) load(fs vfs.FS, dir string) error {
	b, found, err := readText(fs, dir, damageFile)
	if err != nil || !found {
		return err
	}
	return m.decode(b)
}

// valueError is a failed read of a separated value.
type valueError struct {
	at      pointer
	dataKey []byte // nil: not known
	error
}

func (e *valueError) Unwrap() error { return e.error }

// confinedError is damage that has not stopped the store.
type confinedError struct {
	text string
	is   []error
}

func (e *confinedError) Error() string   { return e.text }
func (e *confinedError) Unwrap() []error { return e.is }

func confined(cause error, kinds ...error) error {
	text := strings.ReplaceAll(cause.Error(), "; "+diskio.Advice, "")
	return &confinedError{text: text + "; " + repair.ErrConfined.Error(), is: append(kinds, ErrCorrupt, repair.ErrConfined)}
}

func isConfined(err error) bool { return errors.Is(err, repair.ErrConfined) }

// confine notes the damage that err proves, if it lies within one value or table. It then returns an error for which
// isConfined is true. It returns any other err as it is.
func (d *disk) confine(err error) error {
	if err == nil || isConfined(err) || errors.Is(err, ErrClosed) || d.salvaging {
		return err
	}
	var value *valueError
	table, inTable := tablerepair.TableOf(err)
	switch inValue := errors.As(err, &value); {
	case !inValue && !inTable, !Damaged(Confirm(d.options.FS, diskio.DataError(err))):
		return err
	case inTable:
		d.damage.noteTable(table)
		return confined(err)
	}
	known := d.damage.value(value.at)
	if known.lost {
		text := fmt.Sprintf("the value of key %q is damaged, and %v: overwrite or delete the key", known.dataKey[dataKeyPrefixBytes:], repair.ErrLost)
		return &confinedError{text: text, is: []error{ErrCorrupt, repair.ErrConfined, repair.ErrValue, repair.ErrLost}}
	}
	if known.dataKey == nil {
		if value.dataKey != nil {
			d.damage.noteValue(value.dataKey, value.at)
		}
		d.damage.noteFile(value.at.file)
		d.damage.signal()
	}
	return confined(err, repair.ErrValue)
}

// unlessConfined is confine for work that can be left out. It returns nil if the damage is confined.
func (d *disk) unlessConfined(err error) error {
	if err = d.confine(err); isConfined(err) {
		return nil
	}
	return err
}
