//go:build sim

package sim

import (
	"reflect"
	"runtime"
	"strings"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/cmd/internal/identity"
)

// counters returns the totals of the cluster so far.
func (m *costMeter) counters() (c costs) {
	synctest.Wait()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	traffic := m.network.Traffic()
	c[costMillis] = float64(time.Since(m.began)) / float64(time.Millisecond)
	c[costMessages], c[costNetwork] = float64(traffic.Writes+traffic.Datagrams), float64(traffic.Bytes)
	for _, s := range m.of(identity.Node) {
		m.addNodeCounters(&c, s)
	}
	runtime.ReadMemStats(&after)
	c[costAllocated] = float64(before.TotalAlloc - m.ownAllocations)
	m.ownAllocations += after.TotalAlloc - before.TotalAlloc
	return c
}

// addNodeCounters adds the totals of a node's store.
func (m *costMeter) addNodeCounters(c *costs, s *server) {
	c[costRead] += float64(s.disk.readBytes.Load())
	c[costWritten] += float64(s.disk.writtenBytes.Load())
	stats := m.pebbleMetrics(s)
	c[costSeeks] += float64(stats.BlockCache.Hits + stats.BlockCache.Misses)
	for _, category := range stats.CategoryStats { // readBytes has the blocks that were not in the cache
		c[costRead] += float64(category.CategoryStats.BlockBytesInCache)
	}
}

// nodeStore is the Pebble of a node, with its last metrics.
type nodeStore struct {
	db      *pebble.DB
	metrics *pebble.Metrics
}

// pebbleMetrics returns the last known metrics if the node has ended.
func (m *costMeter) pebbleMetrics(s *server) *pebble.Metrics {
	if m.stores[s] == nil {
		m.stores[s] = &nodeStore{db: findPebble(s.run.member.Load())}
	}
	store := m.stores[s]
	if s.run != nil {
		store.metrics = store.db.Metrics()
	}
	return store.metrics
}

// findPebble returns the database that is nearest to root. Reflection spares the product a hook for this test. All other
// goroutines must be blocked.
func findPebble(root any) *pebble.DB {
	seen := map[uintptr]bool{}
	for queue := []reflect.Value{reflect.ValueOf(root)}; len(queue) > 0; queue = queue[1:] {
		switch v := queue[0]; {
		case !v.IsValid() || v.Type().PkgPath() == reflect.TypeFor[world]().PkgPath():
		case strings.Contains(v.Type().PkgPath(), "/testkit/"): // like this package, it leads to other members
		case v.Type() == reflect.TypeFor[*pebble.DB]() && !v.IsNil():
			return (*pebble.DB)(v.UnsafePointer())
		case v.Kind() == reflect.Pointer && !seen[v.Pointer()]:
			seen[v.Pointer()] = true
			queue = append(queue, v.Elem())
		case v.Kind() == reflect.Interface:
			queue = append(queue, v.Elem())
		case v.Kind() == reflect.Struct:
			for i := range v.NumField() {
				queue = append(queue, v.Field(i))
			}
		case v.Kind() == reflect.Map:
			for entries := v.MapRange(); entries.Next(); {
				queue = append(queue, entries.Value())
			}
		}
	}
	panic("no field of the member leads to its Pebble")
}

// countingFS counts the bytes that a node reads from its files, and writes to them.
type countingFS struct {
	vfs.FS
	disk *disk
}

func (fs countingFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	return fs.wrap(fs.FS.Open(name, options...))
}

func (fs countingFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return fs.wrap(fs.FS.Create(name, c))
}

func (fs countingFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	return fs.wrap(fs.FS.OpenReadWrite(name, c, options...))
}

func (fs countingFS) ReuseForWrite(oldName, newName string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return fs.wrap(fs.FS.ReuseForWrite(oldName, newName, c))
}

func (fs countingFS) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return countingFile{f, &fs.disk.readBytes, &fs.disk.writtenBytes}, nil
}

type countingFile struct {
	vfs.File
	read, written *atomic.Int64
}

func (f countingFile) Read(b []byte) (int, error) {
	n, err := f.File.Read(b)
	f.read.Add(int64(n))
	return n, err
}

func (f countingFile) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(b, offset)
	f.read.Add(int64(n))
	return n, err
}

func (f countingFile) Write(b []byte) (int, error) {
	f.written.Add(int64(len(b)))
	return f.File.Write(b)
}

func (f countingFile) WriteAt(b []byte, offset int64) (int, error) {
	f.written.Add(int64(len(b)))
	return f.File.WriteAt(b, offset)
}
