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

	mu           sync.Mutex
	lru          list.List // holds *cachedPage, the least recently used first
	byKey        map[string]*list.Element
	bytes        int
	ticks        int                 // calls of tick
	writtenByTag map[string][]string // the pages of the last small commit, for some hash tags
}

// cachedPage also has the value before the newest. A read that overlaps a commit of this gateway then need not run again.
type cachedPage struct {
	key, newest, previous string
	lastUsedTick          int // pageCache.ticks at its last use
}

func (p *cachedPage) bytes() int {
	return len(p.key) + len(p.newest) + len(p.previous) + recordOverheadBytes
}

func (c *pageCache) get(page tree.Page) (string, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.byKey[page.Key]
	if e == nil {
		return "", false
	}
	c.lru.MoveToBack(e)
	p := e.Value.(*cachedPage)
	p.lastUsedTick = c.ticks
	for _, value := range [...]string{p.newest, p.previous} {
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
	p := &cachedPage{key: strings.Clone(key), newest: value, lastUsedTick: c.ticks}
	if e := c.byKey[key]; e != nil {
		old := c.remove(e)
		p.previous = old.newest
		if tree.StampOf(old.newest) == tree.StampOf(value) {
			p.previous = old.previous
		}
	}
	if value == "" || p.bytes() > c.maxBytes/16 {
		return
	}
	c.byKey[p.key], c.bytes = c.lru.PushBack(p), c.bytes+p.bytes()
	for c.bytes > c.maxBytes {
		c.remove(c.lru.Front())
	}
}

// An unused page stays for about two minutes. To read it again costs one request.
const (
	pageCacheTickInterval = 30 * time.Second
	maxIdleTicks          = 4
)

// tick drops the pages that were not used for a while. Nothing else tells the cache that a collection is gone, so it would fill up
// with the pages of deleted ones.
func (c *pageCache) tick() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ticks++
	for e := c.lru.Front(); e != nil && c.ticks-e.Value.(*cachedPage).lastUsedTick > maxIdleTicks; e = c.lru.Front() {
		c.remove(e)
	}
}

func (c *pageCache) remove(e *list.Element) *cachedPage {
	p := c.lru.Remove(e).(*cachedPage)
	delete(c.byKey, p.key)
	c.bytes -= p.bytes()
	return p
}

// recordWritten remembers the pages of a commit, if they are few. The next commits of a queue need the same ones.
func (c *pageCache) recordWritten(writes []tree.Write) {
	const maxPages, maxTags = 24, 1024
	if len(writes) == 0 || len(writes) > maxPages {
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
	if c.writtenByTag == nil || len(c.writtenByTag) > maxTags {
		c.writtenByTag = map[string][]string{}
	}
	byTag := map[string][]string{} // one request can read the pages of a tag
	for _, key := range keys {
		tag := string(ring.HashedPart([]byte(key)))
		byTag[tag] = append(byTag[tag], key)
	}
	maps.Copy(c.writtenByTag, byTag)
}

// lastWritten returns the pages that were last written with the hash tag of a page.
func (c *pageCache) lastWritten(page string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.writtenByTag[string(ring.HashedPart([]byte(page)))]
}

// runExpiry calls tick regularly, until ctx ends.
func (c *pageCache) runExpiry(ctx context.Context, every time.Duration) {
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
