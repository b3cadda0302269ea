package bench

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/proto/kverr"
)

// faultyStore has every kind of operation, and answers correctly unless fault is set. It serves one worker.
type faultyStore struct {
	*Memory
	fault string
	calls uint64
}

func (*faultyStore) ordersVersions() {}

// hasFault lets every second call succeed, so that there are acknowledged writes to compare with.
func (s *faultyStore) hasFault(name string) bool {
	if s.fault != name {
		return false
	}
	s.calls++
	return s.calls%2 == 0
}

func (s *faultyStore) Get(ctx context.Context, key, buffer []byte) (Read, error) {
	read, err := s.Memory.Get(ctx, key, buffer)
	switch {
	case err != nil:
	case s.hasFault("wrong value"):
		read.Value[0]++
	case s.hasFault("lost key"):
		return Read{}, kverr.New(kverr.NotFound, "")
	}
	return read, err
}

func (s *faultyStore) Put(ctx context.Context, key, value []byte) (uint64, error) {
	switch {
	case s.hasFault("old version"):
		return 1, nil
	case s.hasFault("same version"):
		read, err := s.Memory.Get(ctx, key, nil)
		return read.Version, err
	case s.hasFault("lost write"):
		s.version++
		return s.version, nil
	}
	return s.Memory.Put(ctx, key, value)
}

func (s *faultyStore) putWithTTL(ctx context.Context, key, value []byte, _ time.Duration) (uint64, error) {
	return s.Put(ctx, key, value)
}

func (s *faultyStore) Delete(ctx context.Context, key []byte) (uint64, error) {
	if s.hasFault("lost delete") {
		s.version++
		return s.version, nil
	}
	return s.Memory.Delete(ctx, key)
}

func (s *faultyStore) CompareAndSwap(ctx context.Context, key, value []byte, version uint64) (uint64, error) {
	switch {
	case s.hasFault("false conflict"):
		return 0, &kverr.Error{Code: kverr.PreconditionFailed, Version: version}
	case s.hasFault("same version"):
		return version, nil
	case version != 0 && s.hasFault("true conflict"):
		s.set(key, value)
	}
	return s.Memory.CompareAndSwap(ctx, key, value, version)
}

func (s *faultyStore) Increment(ctx context.Context, key []byte, delta int64) (int64, uint64, error) {
	switch {
	case s.hasFault("lost increment"):
		delta = 0
	case s.hasFault("wrong sum"):
		delta = maxIncrements + 1
	}
	return s.Memory.Increment(ctx, key, delta)
}

func (s *faultyStore) PutAll(ctx context.Context, keys, values [][]byte) error {
	if s.hasFault("lost transaction") {
		return nil
	}
	return s.Memory.PutAll(ctx, keys, values)
}

func (s *faultyStore) Transfer(ctx context.Context, keys, values [][]byte, check func(key, value []byte) error) error {
	for _, key := range keys {
		read, err := s.Get(ctx, key, nil)
		if err == nil {
			err = check(key, read.Value)
		}
		if err != nil {
			return err
		}
	}
	return s.PutAll(ctx, keys, values)
}

func (s *faultyStore) batch(ctx context.Context, keys, values [][]byte, visit func(int, Read, error) error) error {
	for i, key := range keys {
		var answer Read
		var err error
		if values == nil {
			answer, err = s.Get(ctx, key, nil)
		} else {
			answer.Version, err = s.Put(ctx, key, values[i])
		}
		if err := visit(i, answer, err); err != nil {
			return err
		}
	}
	return nil
}

func (s *faultyStore) List(ctx context.Context, l Listing, visit func(key, value []byte) error) error {
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(s.values)), func(k string) bool { return !l.contains([]byte(k)) })
	if l.Limit > 0 && !s.hasFault("no limit") {
		keys = keys[:min(len(keys), l.Limit)]
	}
	switch {
	case len(keys) == 0:
	case s.hasFault("repeated key"):
		keys = append(keys[:1:1], keys...)
	case s.hasFault("early end"):
		keys = keys[:len(keys)-1]
	}
	for _, key := range keys {
		if read, err := s.Get(ctx, []byte(key), nil); err == nil {
			if err := visit([]byte(key), read.Value); err != nil {
				return err
			}
		}
	}
	return nil
}

// runOnFaultyStore loads the keys as the command does, and then turns the fault on.
func runOnFaultyStore(t *testing.T, mix *Mix, fault string) *Result {
	t.Helper()
	memory := NewMemory()
	memory.set([]byte("user000000000003x"), []byte("a value of an application"))
	for _, set := range mix.KeySets() {
		survey, err := TakeSurvey(t.Context(), memory, set, nil)
		require.NoError(t, err)
		_, err = survey.Load(t.Context(), memory, nil)
		require.NoError(t, err)
		set.MarkComplete()
	}
	target := &faultyStore{Memory: memory, fault: fault}
	return runMix(t.Context(), t, Config{Target: target, Workload: mix, Pace: Pace{Workers: 1}, Operations: 600})
}

func TestWrongAnswerFailsTheRun(t *testing.T) {
	reads, listings := []string{"wrong value", "lost key"}, []string{"lost key", "repeated key", "early end"}
	writes := []string{"old version", "same version"}
	for workload, faults := range map[string][]string{
		"get": reads, "rmw": reads, "batch-get": reads, "transfer": reads,
		"put": writes, "put-ttl": {"old version"}, "batch-put": writes, "rmw,insert": writes,
		"get,put": {"lost write"}, "batch-get,batch-put": {"lost write"}, "d": reads,
		"get,put,delete": {"lost delete"}, "get,put,put-all": {"lost transaction"},
		"cas":  {"wrong value", "false conflict", "same version"},
		"incr": {"lost increment", "wrong sum"},
		"scan": listings, "list": listings, "scan:3": {"no limit"},
		"list:5": append(listings, "wrong value"), "prefix": append(listings, "wrong value"),
	} {
		for _, size := range []int{4, 64} {
			require.Empty(t, runOnFaultyStore(t, mixOf(t, workload, 25, size), "").Errors, workload)
			for _, fault := range faults {
				r := runOnFaultyStore(t, mixOf(t, workload, 25, size), fault)
				require.ErrorContains(t, r.Err(), "wrong", "%s, %s, %d bytes", workload, fault, size)
				require.Contains(t, strings.Join(r.Notes, "\n"), "the first wrong answer: ")
			}
		}
	}
}

func TestMixOfAllKindsExpectsMissesAndConflicts(t *testing.T) {
	r := runOnFaultyStore(t, mixOf(t, strings.Join(kindNames[:], ","), 25, 64), "true conflict")
	require.Empty(t, r.Errors)
	require.Len(t, r.Kinds, int(kindCount))
	require.Positive(t, r.Kinds["cas"].Conflicts)
	require.Positive(t, r.Kinds["batch-get"].Misses)
	sum := 0.0
	for _, k := range r.Kinds {
		sum += k.PerSecond
	}
	require.InDelta(t, r.Throughput, sum, r.Throughput/1e6)
	_, rows := r.KindTable()
	require.Len(t, rows, int(kindCount))
}

// runOnLoadedKeys runs mix with one worker, after an earlier load has written these keys.
func runOnLoadedKeys(t *testing.T, mix *Mix, keys uint64, size int) *Result {
	t.Helper()
	target := &faultyStore{Memory: NewMemory()}
	loaded := Keys{Prefix: mix.Keys.Prefix, Count: keys}
	_, err := Load(t.Context(), LoadConfig{Target: target.Memory, Keys: loaded, Sizes: FixedSize(size)})
	require.NoError(t, err)
	return runMix(t.Context(), t, Config{Target: target, Workload: mix, Pace: Pace{Workers: 1}, Operations: 200})
}

func TestListingWithoutALoadFailsOnlyIfItIsEmpty(t *testing.T) {
	require.Empty(t, runOnLoadedKeys(t, mixOf(t, "list", 50, 32), 25, 32).Errors)
	require.Empty(t, runOnLoadedKeys(t, mixOf(t, "prefix", 30, 32), 25, 32).Errors)
	r := runOnLoadedKeys(t, mixOf(t, "page", 50, 32), 25, 32)
	require.NoError(t, r.Err())
	require.Equal(t, map[string]uint64{"not_found": r.Failed}, r.Errors)
}

func TestShortValuesOfEarlierRunsAreNotWrong(t *testing.T) {
	for _, workload := range []string{"get", "prefix", "batch-get", "transfer"} {
		r := runOnLoadedKeys(t, mixOf(t, workload, 25, 128), 25, 8)
		require.Empty(t, r.Errors, workload)
		require.Contains(t, strings.Join(r.Notes, "\n"), "with another size")
	}
}

func TestMixWithDeletesAllowsThoseOfAnotherGenerator(t *testing.T) {
	mix := mixOf(t, "get=99,list:5=99,batch-get:3=99,transfer=99,delete=1", 50, 32)
	mix.MarkComplete()
	r := runOnLoadedKeys(t, mix, 25, 32) // the other generator has deleted the rest
	require.Empty(t, r.Errors)
	require.Positive(t, r.Kinds["get"].Misses)
}

func TestListingVerifiesInsertedValues(t *testing.T) {
	mix, target := mixOf(t, "list:100,insert", 1, 32), &faultyStore{Memory: NewMemory()}
	target.set(mix.Keys.Append(nil, 1), []byte("wrong"))
	r := runMix(t.Context(), t, Config{Target: target, Workload: mix, Pace: Pace{Workers: 1}, Operations: 100})
	require.Positive(t, r.Errors["corrupt"])
}

func TestWrongAnswerInTheWarmUpFailsTheRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mix, memory := mixOf(t, "get", 1, 32), NewMemory()
		key := mix.Keys.Append(nil, 0)
		memory.set(key, []byte("wrong"))
		repair := func(Observation) { memory.set(key, AppendValue(nil, key, 1, 32)) }
		r := runMix(t.Context(), t, Config{
			Target: memory, Workload: mix, Pace: Pace{Rate: 10, Workers: 1}, WarmUp: time.Second, Duration: time.Second,
			Observe: repair,
		})
		require.Empty(t, r.Errors)
		require.ErrorContains(t, r.Err(), "in the warm-up was wrong")
	})
}

func TestTwoSwapsOfOneVersionAreNoticed(t *testing.T) {
	var h keyHistory
	h.prepareFor(OpCAS, 1)
	require.False(t, h.recordWrite(0, 8, 7))
	require.True(t, h.recordWrite(0, 9, 7))
	require.False(t, h.recordWrite(1, 8, 7), "another key has taken the slot")
	require.Zero(t, h.minVersion(0))
}

func TestWrongAnswerOfAGatewayFailsTheRun(t *testing.T) {
	const key = `"key":"user000000000000"`
	for workload, answers := range map[string][]string{
		"list:1": {
			`{"keys":[{` + key + `,"value":"wrong"}]}`, `{"keys":[{"key":"other"}]}`, `{"keys":[{` + key, `[]`,
		},
		"batch-get:1": {`{"line":1,"value":"wrong"}`, ``},
		"batch-get:2": {`{"line":1,"code":"busy"} {"line":2,"value":"wrong"}`},
		"batch-put:1": {``},
		"transfer:1":  {`{"line":1,"value":"wrong"}`},
		"put-all:1":   {``, `{"line":1,"code":"busy"}`},
	} {
		for _, answer := range answers {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				_, _ = io.WriteString(w, answer)
			}))
			target, err := NewREST(RESTConfig{Addresses: []string{server.URL}})
			require.NoError(t, err)
			mix := mixOf(t, workload, uint64(workload[len(workload)-1]-'0'), 32) // all keys in each request
			r := runMix(t.Context(), t, Config{Target: target, Workload: mix, Operations: 1})
			require.NoError(t, target.Close())
			server.Close()
			require.Equal(t, map[string]uint64{"corrupt": 1}, r.Errors, "%s: %s", workload, answer)
		}
	}
}

func TestRunReportsTheSizesThatItRead(t *testing.T) {
	for _, workload := range []string{"get", "rmw", "cas", "list:5", "prefix", "batch-get", "transfer"} {
		for asked, hasNote := range map[string]bool{"128": false, "64": true, "uniform:8192-16384": true} {
			mix, target := mixOf(t, workload, 200, 128), &faultyStore{Memory: NewMemory()}
			_, err := Load(t.Context(), LoadConfig{Target: target.Memory, Keys: mix.Keys, Sizes: mix.Sizes})
			require.NoError(t, err)
			mix.Sizes, err = ParseSizes(asked)
			require.NoError(t, err)
			r := runMix(t.Context(), t, Config{Target: target, Workload: mix, Operations: 1})
			require.EqualValues(t, 128, r.MeanReadBytes, workload)
			var text bytes.Buffer
			NewPrinter(&text).Figures(r)
			require.Equal(t, hasNote, strings.Contains(text.String(), "with another size"), "%s %s", workload, asked)
		}
	}
	sizes, err := ParseSizes("uniform:16-4096")
	require.NoError(t, err)
	require.False(t, sizes.explains(valueSizes{500, 500 * 128, 128, 128}, 200), "within the range, but all alike")
	require.True(t, sizes.explains(valueSizes{500, 500 * 128, 128, 128}, 1))
}

func TestMixHasOneNameAndItsWeights(t *testing.T) {
	for _, text := range []string{"get=6,put-ttl:1m=3,list=1", "LIST:10=10%, put-ttl=30%, get=60%, cas=0"} {
		mix, counts := mixOf(t, text, 100, 16), map[string]float64{}
		require.Equal(t, "get=60%,put-ttl:1m0s=30%,list:10=10%", mix.Name())
		require.Equal(t, mix.Name(), mixOf(t, mix.Name(), 100, 16).Name())
		source := mix.Source()
		for n := range uint64(10_000) {
			var op Operation
			source.Next(n, &op)
			counts[fmt.Sprintf("%v %s", op.Kind, op.Key[:len(op.Key)-keyDigits])]++
		}
		require.InDeltaMapValues(t, map[string]float64{"get user": 6000, "put-ttl userttl": 3000, "list user": 1000},
			counts, 200)
	}
	for text, why := range map[string]string{
		"": "above 0", "get=0": "above 0", "get=-1": "weight", "get=x": "weight", "get=nan": "weight", "get=": "weight",
		"get=1,get=2": "twice", "set=1": "unknown", "get:80,put:20": "equals sign", "put-ttl:0s": "TTL",
		"batch-get:0": "1 to 1024", "list:all": "1 to 1024", "batch-put:101": "at least 101 keys",
	} {
		_, err := NewMix(MixConfig{Workload: text, Keys: Keys{Count: 100}})
		require.ErrorContains(t, err, why, text)
	}
}
