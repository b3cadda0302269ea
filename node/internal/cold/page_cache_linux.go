//go:build linux && (amd64 || arm64)

package cold

import (
	"os"
	"slices"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

var pageBytes = int64(os.Getpagesize())

// pageCacheProbe tells which pages of a file are in the page cache, without starting a read. It maps the file for mincore(2),
// and never touches the mapping.
type pageCacheProbe struct {
	once    sync.Once
	mapping []byte // nil: the file cannot be mapped
}

// residency appends a byte for each page of a range, up to the end of the file. It returns nil if it cannot tell.
func (p *pageCacheProbe) residency(dst []byte, fd uintptr, offset int64, length int) []byte {
	p.once.Do(func() {
		var stat unix.Stat_t
		if unix.Fstat(int(fd), &stat) != nil {
			return
		}
		if mapping, err := unix.Mmap(int(fd), 0, int(stat.Size), unix.PROT_READ, unix.MAP_SHARED); err == nil {
			p.mapping = mapping
		}
	})
	from, to := offset&^(pageBytes-1), min(offset+int64(length), int64(len(p.mapping)))
	if from < 0 || from >= to {
		return nil
	}
	dst = append(dst, make([]byte, (to-from+pageBytes-1)/pageBytes)...)
	_, _, errno := syscall.Syscall(
		unix.SYS_MINCORE, uintptr(unsafe.Pointer(&p.mapping[from])), uintptr(to-from), uintptr(unsafe.Pointer(&dst[0])))
	if errno != 0 {
		return nil
	}
	return dst
}

func isPageAbsent(state byte) bool { return state&1 == 0 }

func (p *pageCacheProbe) isCached(fd uintptr, offset int64, length int) bool {
	states := p.residency(make([]byte, 0, PieceBytes/alignment+1), fd, offset, length)
	return length == 0 || states != nil && !slices.ContainsFunc(states, isPageAbsent)
}

// preserveResidency returns a function that removes the pages of a range from the cache, except those that it has now.
func (p *pageCacheProbe) preserveResidency(fd uintptr, offset int64, length int) (restore func()) {
	states, first := p.residency(nil, fd, offset, length), offset/pageBytes
	return func() {
		for i := 0; i < len(states); i++ {
			from := i
			for i < len(states) && isPageAbsent(states[i]) {
				i++
			}
			if i > from { // if the advice fails, the pages only stay longer
				_ = unix.Fadvise(int(fd), (first+int64(from))*pageBytes, int64(i-from)*pageBytes, unix.FADV_DONTNEED)
			}
		}
	}
}

func (p *pageCacheProbe) close() error {
	p.once.Do(func() {})
	mapping := p.mapping
	if mapping == nil {
		return nil
	}
	p.mapping = nil
	return unix.Munmap(mapping)
}
