package pubsub

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/glob"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/client"
)

// countReporter stores how many subscribers each channel has at this gateway, so that PUBSUB NUMSUB counts those of all gateways.
// Socket.IO learns from NUMSUB how many servers must answer a request.
//
// The keys are layout.SubscriberCountsPrefix, the gateway's ID, a slash and the number of a part. A value is a RESP array of channels and
// counts in turns. Any subscriber causes these writes, so both their size and their rate are bounded.
type countReporter struct {
	broker      *Broker
	startOnce   sync.Once
	changed     chan struct{}
	stop        chan struct{}
	storedParts int // number of parts that may be stored
}

const (
	countsTTL            = 10 * time.Second // the counts of a dead gateway last this long
	minCountsInterval    = 50 * time.Millisecond
	countsBytesPerSecond = 1 << 20
	maxShortNameBytes    = 32
)

// MaxLongNameBytes bounds the long names of channels that a gateway stores. It stores a digest in place of each further one.
const MaxLongNameBytes = 1 << 20

func (c *countReporter) notify() {
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// run stores the counts after each change and before they expire. It also checks the subscribers' tokens.
func (c *countReporter) run() {
	const renewalTicks = 3
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for ticks, stopped := 0, false; !stopped; {
		select {
		case <-c.changed:
		case <-c.stop:
			stopped = true
		case <-ticker.C:
			c.broker.disconnectInvalidTokens()
			ticks++
			if ticks%renewalTicks != 0 {
				continue
			}
		}
		parts, size := c.encode()
		if err := c.store(parts); err != nil && !errors.Is(err, client.ErrReadOnly) {
			c.broker.config.Log.Warn("cannot store the numbers of Redis subscribers: NUMSUB at other gateways may be wrong", "error", err)
		}
		select {
		case <-time.After(minCountsInterval + time.Duration(size)*time.Second/countsBytesPerSecond):
		case <-c.stop:
		}
	}
}

func (b *Broker) disconnectInvalidTokens() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for s := range b.subscribers {
		if s.caller.CheckToken() != nil {
			b.disconnect(s)
		}
	}
}

func (b *Broker) ownCountsPrefix() string {
	return layout.SubscriberCountsPrefix + b.config.GatewayID + "/"
}

func (c *countReporter) store(parts [][]string) error {
	b := c.broker
	ctx, cancel := context.WithTimeout(b.ctx, b.config.Timeout)
	defer cancel()
	c.storedParts = max(c.storedParts, len(parts))
	for i := range c.storedParts {
		var err error
		if key := []byte(b.ownCountsPrefix() + strconv.Itoa(i)); i < len(parts) {
			_, err = b.config.Cluster.Put(ctx, key, resp.AppendStrings(nil, parts[i]), client.TTL(countsTTL))
		} else {
			_, err = b.config.Cluster.Delete(ctx, key)
		}
		if err != nil {
			return err
		}
	}
	c.storedParts = len(parts)
	return nil
}

// encode returns the texts of each part, and their size.
func (c *countReporter) encode() (parts [][]string, total int) {
	const maxPartBytes = 256 << 10
	b := c.broker
	b.mu.Lock()
	defer b.mu.Unlock()
	size, long := maxPartBytes, 0
	for channel, subscribers := range b.channels {
		if size >= maxPartBytes {
			parts, size = append(parts, nil), 0
		}
		if len(channel) > maxShortNameBytes {
			long += len(channel)
			if long > MaxLongNameBytes {
				channel = digestOf(channel)
			}
		}
		last, count := &parts[len(parts)-1], strconv.Itoa(len(subscribers))
		added := resp.BulkSize(len(channel)) + resp.BulkSize(len(count))
		*last, size, total = append(*last, channel, count), size+added, total+added
	}
	return parts, total
}

func digestOf(channel string) string {
	sum := sha256.Sum256(resp.Bytes(channel))
	return "\x00" + string(sum[:maxShortNameBytes-1])
}

// TopicNames returns this gateway's channels or patterns that match filter, in order. It omits those to which rights allow no subscription.
func (b *Broker) TopicNames(patterns bool, filter string, rights *access.Holder) []string {
	var names []string
	b.mu.Lock()
	for name := range b.topicsOf(patterns) {
		names = append(names, name)
	}
	b.mu.Unlock()
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool {
		return !glob.Match(filter, name) || Topic{name, patterns}.Check(rights) != nil
	})
}

// CountSubscribers returns the number of subscribers of each channel, at all gateways.
func (b *Broker) CountSubscribers(ctx context.Context, channels []string) ([]int64, error) {
	totals := map[string]int64{}
	for _, channel := range channels {
		b.mu.Lock()
		totals[channel] = int64(len(b.channels[channel]))
		b.mu.Unlock()
		totals[digestOf(channel)] = 0
	}
	for item, err := range b.config.Cluster.Scan(ctx, client.Range{Prefix: []byte(layout.SubscriberCountsPrefix), Values: true}) {
		if err != nil {
			return nil, err
		}
		texts, ok := resp.ParseStrings(resp.Text(item.Value))
		if !ok || bytes.HasPrefix(item.Key, []byte(b.ownCountsPrefix())) {
			continue
		}
		for i := 0; i+1 < len(texts); i += 2 {
			if _, asked := totals[texts[i]]; asked {
				n, _ := resp.ParseInt(texts[i+1])
				totals[texts[i]] += n
			}
		}
	}
	numbers := make([]int64, len(channels))
	for i, channel := range channels {
		numbers[i] = totals[channel] + totals[digestOf(channel)]
	}
	return numbers, nil
}
