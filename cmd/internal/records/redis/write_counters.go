package redis

import (
	"context"
	"strconv"
	"strings"
)

// Change says what the counters of a source tell about a span of time.
type Change int

// The values of Change. Among several servers, the largest one counts.
const (
	Unchanged    Change = iota
	MaybeChanged        // a counter is missing or has started again, or a write may concern a key that Source.Match leaves out
	Written
)

// writeCounter returns the state of a server's counter of writes, as EPOCH+COUNT. A snapshot and a restart reset that counter, and it
// ignores evictions. So each of these begins another epoch.
func (i info) writeCounter() string {
	return strings.Join([]string{i["run_id"], i["rdb_last_save_time"], i["rdb_saves"], i["evicted_keys"]}, "/") + "+" + i["rdb_changes_since_last_save"]
}

// changeBetween compares two results of info.writeCounter.
func changeBetween(before, after string) Change {
	epoch, text, _ := strings.Cut(before, "+")
	laterEpoch, laterText, _ := strings.Cut(after, "+")
	count, err := strconv.ParseInt(text, 10, 64)
	later, laterErr := strconv.ParseInt(laterText, 10, 64)
	switch {
	case err != nil || laterErr != nil || epoch != laterEpoch || later < count:
		return MaybeChanged
	case later > count:
		return Written
	}
	return Unchanged
}

func writeCountersOf(all []*primary) map[string]string {
	writes := map[string]string{}
	for _, p := range all {
		writes[p.address] = p.writeCounter
	}
	return writes
}

// compareWriteCounters compares two results of writeCountersOf.
func (s *Source) compareWriteCounters(before, after map[string]string) (change Change) {
	if len(before) != len(after) {
		change = MaybeChanged
	}
	for address, writes := range after {
		change = max(change, changeBetween(before[address], writes))
	}
	if len(s.Match) > 0 {
		return min(change, MaybeChanged)
	}
	return change
}

// ChangeSince reports whether the source has changed since the beginning of a reading.
func (s *Source) ChangeSince(ctx context.Context, first Reading) (change Change, err error) {
	err = s.retry(ctx, func() (complete, progressed bool, err error) {
		all, err := s.discoverPrimaries(ctx)
		change = s.compareWriteCounters(first.writes, writeCountersOf(all))
		return err == nil, false, err
	})
	return change, err
}
