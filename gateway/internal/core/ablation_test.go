package core

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/kringdb/kring/internal/testkit/ablation"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

func TestAblations(t *testing.T) {
	slowtest.Mark(t)
	ablation.Run(t, "slots.go", []ablation.Case{
		{Factor: "SlotTurn", Off: ablation.Set(&SlotTurn, 0), Load: endedConnections("flood", 100*time.Millisecond)},
		{Factor: "wantedShare", Off: ablation.Set(&wantedShare, 0), Load: endedConnections("modest", 2*time.Second)},
		{Factor: "unnamedShare", Off: ablation.Set(&unnamedShare, 1), Load: waitBehindAFloodsProxy},
		{Factor: "minIdleBeforeEviction", Off: ablation.Set(&minIdleBeforeEviction, 0), Load: evictedProbes},
	})
}

// connect opens a connection through a proxy, as a frontend does. It returns nil if the connection gets no slot.
func connect(t *testing.T, slots *Slots, client string) *Slot {
	if slot := slots.TryAcquire("proxy"); slot != nil {
		slot.SetClient(client)
		return slot
	}
	slot, err := joinQuietFrom(t, slots, "proxy", 0).AwaitSlot(client, nil)
	if err != nil {
		return nil
	}
	return slot
}

func flooded(t *testing.T, slots *Slots) {
	for range 40 {
		go connect(t, slots, "flood")
		synctest.Wait()
	}
}

func endedConnections(client string, after time.Duration) func(*testing.T) float64 {
	return func(t *testing.T) float64 {
		slots := NewSlots(32, 100)
		slot := connect(t, slots, client)
		flooded(t, slots)
		<-time.After(after)
		if slot.ShouldYield() {
			return 1
		}
		return 0
	}
}

func waitBehindAFloodsProxy(t *testing.T) float64 {
	slots, began := NewSlots(32, 100), time.Now()
	flooded(t, slots)
	connect(t, slots, "modest")
	return time.Since(began).Seconds()
}

// evictedProbes has a full accept queue, and a probe whose header takes 100 ms.
func evictedProbes(t *testing.T) float64 {
	slots := NewSlots(1, 1)
	probe := joinQuietFrom(t, slots, "proxy", 0)
	time.AfterFunc(100*time.Millisecond, probe.Dequeue)
	joinQuietFrom(t, slots, "proxy", 0)
	return float64(slots.Stats().Refused)
}
