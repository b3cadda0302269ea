package traffic

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var start = time.Unix(1000, 0)

// send offers perSecond requests for some seconds, and returns the time after them and the number of samples.
func send(m *Meter, from time.Time, seconds, perSecond int, request func(i int) (r Request, bytes int)) (now time.Time, samples int) {
	for i := range seconds * perSecond {
		r, bytes := request(i)
		if weight := m.Sample(bytes); weight > 0 {
			samples++
			m.Count(&r, r.Accesses[0].Writes, bytes, weight, from.Add(time.Duration(i)*time.Second/time.Duration(perSecond)))
		}
	}
	return from.Add(time.Duration(seconds) * time.Second), samples
}

func of(token string, writes bool, keys ...string) Request {
	r := Request{Token: token, Address: "10.0.0.7:4711"}
	for _, key := range keys {
		r.Accesses = append(r.Accesses, KeyAccess{Key: []byte(key), Writes: writes})
	}
	return r
}

func byName(rows []*Row) map[string]*Row {
	named := map[string]*Row{}
	for _, r := range rows {
		named[string(r.GetKey())] = r
	}
	return named
}

// The sample is random. Each tolerance is more than eight standard deviations.
func TestMeterFindsTheCausesOfAFlood(t *testing.T) {
	var m Meter
	now, samples := send(&m, start, 12, 20_000, func(i int) (Request, int) {
		switch {
		case i%10_000 == 1:
			return of("video", true, fmt.Sprint("clips/", i)), 1 << 20
		case i%2 == 0:
			return of("shop", true, "carts:hot"), 100
		}
		return of("", false, fmt.Sprintf("users/%d/name", i)), 10
	})
	require.Less(t, samples, 10*windowSamples+2*windowSamples, "most requests cost nothing")
	r := m.Report(20, now)
	clients, prefixes := byName(r.GetClients()), byName(r.GetPrefixes())
	require.Len(t, clients, 3)
	require.InEpsilon(t, 10_000, clients["token shop"].GetWritesPerSecond(), 0.25)
	require.InEpsilon(t, 1_000_000, clients["token shop"].GetBytesPerSecond(), 0.25)
	require.InEpsilon(t, 10_000, clients["10.0.0.7"].GetReadsPerSecond(), 0.25)
	require.InEpsilon(t, 2<<20, clients["token video"].GetBytesPerSecond(), 0.01, "large requests all count")
	require.Len(t, prefixes, 3, "no single user stands out")
	require.InEpsilon(t, 10_000, prefixes["users/"].GetReadsPerSecond(), 0.25)
	require.Len(t, r.GetKeys(), 1)
	require.InEpsilon(t, 10_000, byName(r.GetKeys())["carts:hot"].GetWritesPerSecond(), 0.25)
	for _, s := range m.current.sketches {
		require.LessOrEqual(t, len(s.entries), sketchEntries)
		require.Len(t, s.index, len(s.entries))
	}

	require.Empty(t, m.Report(20, now.Add(2*window)).GetClients(), "a flood that has ended is forgotten")
	require.InDelta(t, 1, m.Sample(0), 0, "and each request counts again")
}

func TestMeterCountsFewRequestsExactly(t *testing.T) {
	var m Meter
	now, _ := send(&m, start, 8, 20, func(int) (Request, int) {
		r := of("shop", false, "a/x/1", "a/x/2", ".redis/3/b:1", "plain")
		r.Accesses = append(r.Accesses, KeyAccess{Key: []byte("audited/1"), Writes: true, Uncounted: true})
		return r, 400
	})
	r, rates := m.Report(20, now), map[string]float64{}
	for _, rows := range [][]*Row{r.GetClients(), r.GetPrefixes(), r.GetKeys()} {
		for name, row := range byName(rows) {
			rates[name] = row.GetReadsPerSecond()
		}
	}
	require.Equal(t, map[string]float64{
		"token shop": 20, "a/": 10, "a/x/": 10, ".redis/3/b:": 5, "a/x/1": 20, "a/x/2": 20, ".redis/3/b:1": 20, "plain": 20,
	}, rates)
	require.Equal(t, "token shop", m.BusiestClient(now))
}

func TestMeterOfKeys(t *testing.T) {
	var m Meter
	for i := range 3000 {
		m.CountKey(fmt.Append(nil, i%2*i), 0, 1, start.Add(time.Duration(i)*time.Millisecond))
	}
	require.Equal(t, "0", string(m.Keys(start.Add(3 * time.Second))[0].GetKey()))
}

func BenchmarkObserve(b *testing.B) {
	o, key := NewObserver(nil, nil), []byte("users/42/name")
	for b.Loop() {
		o.Observe(true, 100, func() Request { return Request{Address: "10.0.0.7:4711", Accesses: []KeyAccess{{Key: key}}} })
	}
}
