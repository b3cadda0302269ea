package redis

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/ring/client"
)

// counts stores how many subscribers each channel has at this gateway, so that PUBSUB NUMSUB counts those of all gateways.
// Socket.IO learns from NUMSUB how many servers must answer a request.
//
// The keys are countsPrefix, the gateway's ID, a slash and the number of a part. A value is a RESP array of channels and
// counts in turns. Any subscriber causes these writes, so both their size and their rate are bounded.
type counts struct {
	broker  *broker
	started sync.Once
	changed chan struct{}
	stop    chan struct{}
	parts   int // that may be stored
}

const (
	countsTTL       = 10 * time.Second // the counts of a dead gateway last this long
	countsPause     = 50 * time.Millisecond
	countsPerSecond = 1 << 20 // bytes
	// After maxLongNameBytes of long names, the counts have a digest in place of each further one.
	longName, maxLongNameBytes = 32, 1 << 20
)

func (c *counts) notify() {
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// run stores the counts after each change and before they expire. It also checks the subscribers' tokens.
func (c *counts) run() {
	const renewalTicks = 3
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for ticks, stopped := 0, false; !stopped; {
		select {
		case <-c.changed:
		case <-c.stop:
			stopped = true
		case <-ticker.C:
			c.broker.dropEndedTokens()
			ticks++
			if ticks%renewalTicks != 0 {
				continue
			}
		}
		parts, size := c.encode()
		if err := c.store(parts); err != nil {
			c.broker.server.Log.Warn("cannot store the numbers of Redis subscribers: NUMSUB at other gateways may be wrong", "error", err)
		}
		select {
		case <-time.After(countsPause + time.Duration(size)*time.Second/countsPerSecond):
		case <-c.stop:
		}
	}
}

func (b *broker) dropEndedTokens() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for s := range b.subscribers {
		if s.caller.Check() != nil {
			b.disconnect(s)
		}
	}
}

func (s *Server) ownCountsPrefix() string { return countsPrefix + s.ID + "/" }

func (c *counts) store(parts [][]string) error {
	s := c.broker.server
	ctx, cancel := s.command()
	defer cancel()
	c.parts = max(c.parts, len(parts))
	for i := range c.parts {
		var err error
		if key := []byte(s.ownCountsPrefix() + strconv.Itoa(i)); i < len(parts) {
			_, err = s.Client.Put(ctx, key, resp.AppendStrings(nil, parts[i]), client.TTL(countsTTL))
		} else {
			_, err = s.Client.Delete(ctx, key)
		}
		if err != nil {
			return err
		}
	}
	c.parts = len(parts)
	return nil
}

// encode returns the texts of each part, and their size.
func (c *counts) encode() (parts [][]string, total int) {
	const maxPartBytes = 256 << 10
	h := c.broker
	h.mu.Lock()
	defer h.mu.Unlock()
	size, long := maxPartBytes, 0
	for channel, subscribers := range h.channels {
		if size >= maxPartBytes {
			parts, size = append(parts, nil), 0
		}
		if len(channel) > longName {
			long += len(channel)
			if long > maxLongNameBytes {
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
	return "\x00" + string(sum[:longName-1])
}

func (c *conn) pubsub(call *call) resp.Value {
	switch word, args := call.word(1), call.args[2:]; {
	case word == "numsub":
		return c.numSub(call, args)
	case word == "numpat" && len(args) == 0:
		return resp.Int(len(c.broker.names(true, "*", call)))
	case word == "channels" && len(args) == 0:
		return resp.Bulks(c.broker.names(false, "*", call))
	case word == "channels" && len(args) == 1:
		if refusal := command.CheckPattern(args[0]); refusal.Failed() {
			return refusal
		}
		return resp.Bulks(c.broker.names(false, args[0], call))
	}
	return unknownSubcommand(call.args)
}

// names returns this gateway's channels or patterns that match filter, if the caller could subscribe to them.
func (b *broker) names(patterns bool, filter string, call *call) []string {
	var names []string
	b.mu.Lock()
	for name := range b.topicsOf(patterns) {
		names = append(names, name)
	}
	b.mu.Unlock()
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool {
		return !command.Match(filter, name) || topic{name, patterns}.check(call.rights) != nil
	})
}

func (c *conn) numSub(call *call, channels []string) resp.Value {
	totals := map[string]int64{}
	for _, channel := range channels {
		if err := call.rights.Read(resp.Bytes(channel)); err != nil {
			return answerOf(c.explain(err))
		}
		c.broker.mu.Lock()
		totals[channel] = int64(len(c.broker.channels[channel]))
		c.broker.mu.Unlock()
		totals[digestOf(channel)] = 0
	}
	ctx, cancel := c.command()
	defer cancel()
	for item, err := range c.Client.Scan(ctx, client.Range{Prefix: []byte(countsPrefix), Values: true}) {
		if err != nil {
			return answerOf(ofRead(err))
		}
		texts, ok := resp.ParseStrings(resp.Text(item.Value))
		if !ok || bytes.HasPrefix(item.Key, []byte(c.ownCountsPrefix())) {
			continue
		}
		for i := 0; i+1 < len(texts); i += 2 {
			if _, asked := totals[texts[i]]; asked {
				n, _ := resp.ParseInt(texts[i+1])
				totals[texts[i]] += n
			}
		}
	}
	out := resp.Array()
	for _, channel := range channels {
		out.Items = append(out.Items, resp.Bulk(channel), resp.Int(totals[channel]+totals[digestOf(channel)]))
	}
	return out
}
