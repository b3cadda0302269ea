package redis

import (
	"container/list"
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/ring"
)

// pageCache keeps the pages and anchors that were used last. A caller names the stamp that it wants, so the cache is never stale.
type pageCache struct {
	maxBytes int

	mu      sync.Mutex
	order   list.List // of *cachedPage, the least recently used first
	byKey   map[string]*list.Element
	bytes   int
	ticks   int                 // calls of tick
	written map[string][]string // the pages of the last small commit, for some hash tags
}

// cachedPage also has the value before the newest. A read that overlaps a commit of this gateway then need not run again.
type cachedPage struct {
	key, newest, before string
	used                int // pageCache.ticks at its last use
}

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
	p.used = c.ticks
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
	p := &cachedPage{key: strings.Clone(key), newest: value, used: c.ticks}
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

// An unused page stays for about two minutes. To read it again costs one request.
const (
	tickEvery = 30 * time.Second
	idleTicks = 4
)

// tick drops the pages that were not used for a while. Nothing else tells the cache that a collection is gone, so it would fill up
// with the pages of deleted ones.
func (c *pageCache) tick() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ticks++
	for e := c.order.Front(); e != nil && c.ticks-e.Value.(*cachedPage).used > idleTicks; e = c.order.Front() {
		c.remove(e)
	}
}

func (c *pageCache) remove(e *list.Element) *cachedPage {
	p := c.order.Remove(e).(*cachedPage)
	delete(c.byKey, p.key)
	c.bytes -= p.bytes()
	return p
}

// noteWritten remembers the pages of a commit, if they are few. The next commits of a queue need the same ones.
func (c *pageCache) noteWritten(writes []tree.Write) {
	const mostPages, mostTags = 24, 1024
	if len(writes) == 0 || len(writes) > mostPages {
		return
	}
	var keys []string
	for _, w := range writes {
		if len(w.Value) > 0 && len(w.Value) <= 2*tree.PageBytes {
			keys = append(keys, w.Key)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.written == nil || len(c.written) > mostTags {
		c.written = map[string][]string{}
	}
	byTag := map[string][]string{} // so that one request reads them
	for _, key := range keys {
		tag := string(ring.HashedPart([]byte(key)))
		byTag[tag] = append(byTag[tag], key)
	}
	maps.Copy(c.written, byTag)
}

// lastWritten returns the pages that were last written with the hash tag of a page.
func (c *pageCache) lastWritten(page string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.written[string(ring.HashedPart([]byte(page)))]
}

// age calls tick regularly, until ctx ends.
func (c *pageCache) age(ctx context.Context, every time.Duration) {
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			c.tick()
		case <-ctx.Done():
			return
		}
	}
}
