package redis

import (
	"container/list"
	"strings"
	"sync"

	"github.com/kringdb/kring/internal/tree"
)

// pageCache keeps the pages and anchors that were used last. A caller names the stamp that it wants, so the cache is never stale.
type pageCache struct {
	maxBytes int

	mu    sync.Mutex
	order list.List // of *cachedPage, the least recently used first
	byKey map[string]*list.Element
	bytes int
}

// cachedPage also has the value before the newest. A read that overlaps a commit of this gateway then need not run again.
type cachedPage struct{ key, newest, before string }

func (p *cachedPage) bytes() int { return len(p.key) + len(p.newest) + len(p.before) + recordBytes }

func (c *pageCache) get(page tree.Page) (string, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.byKey[page.Key]
	if e == nil {
		return "", false
	}
	c.order.MoveToBack(e)
	p := e.Value.(*cachedPage)
	for _, value := range [...]string{p.newest, p.before} {
		if value != "" && tree.StampOf(value) == page.Stamp {
			return value, true
		}
	}
	return "", false
}

// put keeps the value of a key. An empty value says that the key is gone.
func (c *pageCache) put(key, value string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := &cachedPage{key: strings.Clone(key), newest: value}
	if e := c.byKey[key]; e != nil {
		old := c.remove(e)
		p.before = old.newest
		if tree.StampOf(old.newest) == tree.StampOf(value) {
			p.before = old.before
		}
	}
	if value == "" || p.bytes() > c.maxBytes/16 {
		return
	}
	c.byKey[p.key], c.bytes = c.order.PushBack(p), c.bytes+p.bytes()
	for c.bytes > c.maxBytes {
		c.remove(c.order.Front())
	}
}

func (c *pageCache) remove(e *list.Element) *cachedPage {
	p := c.order.Remove(e).(*cachedPage)
	delete(c.byKey, p.key)
	c.bytes -= p.bytes()
	return p
}
