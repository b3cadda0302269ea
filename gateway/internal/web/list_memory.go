package web

import "sync/atomic"

// pageBytes estimates what a page of keys with values holds in memory, from the pages before.
type pageBytes struct{ perKey atomic.Int64 }

const (
	firstPerKey = 1 << 10 // before the first page
	// pageCopies is how many times the bytes of a page are in memory: as answers of the nodes, as keys and as JSON.
	pageCopies = 3
)

// learn records a page. The estimate follows larger pages at once, and smaller ones slowly.
func (p *pageBytes) learn(keys, size int) {
	if keys == 0 {
		return
	}
	now, before := max(int64(size/keys), 1), p.perKey.Load()
	if now < before {
		now = before - (before-now)/8
	}
	p.perKey.Store(now)
}

// expect returns the estimate for a page of that many keys.
func (p *pageBytes) expect(keys int) int {
	perKey := p.perKey.Load()
	if perKey == 0 {
		perKey = firstPerKey
	}
	return pageCopies * int(min(int64(keys)*perKey, maxPageBytes))
}
