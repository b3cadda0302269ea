package bench_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
)

func TestTransactionsHaveDifferentKeys(t *testing.T) {
	for workload, width := range map[string]int{"transfer": 2, "pair": 2, "wide": bench.WideKeys} {
		c := bench.MixConfig{Workload: workload, Keys: bench.Keys{Prefix: "k", Count: uint64(width)}, Sizes: bench.FixedSize(32)}
		mix, err := bench.NewMix(c)
		require.NoError(t, err)
		source := mix.Source()
		for n := range uint64(20) {
			var op bench.Operation
			source.Next(n, &op)
			keys := map[string]bool{}
			for i, key := range op.Keys {
				keys[string(key)] = true
				require.NoError(t, mix.Check(key, op.Values[i]))
				require.LessOrEqual(t, string(key), string(c.Keys.Append(nil, c.Keys.Count-1)))
			}
			require.Len(t, keys, width, workload)
		}
		c.Keys.Count--
		_, err = bench.NewMix(c)
		require.ErrorContains(t, err, "needs at least")
	}
}

func TestTransfersAreVerifiedAndCountedByWorker(t *testing.T) {
	target := bench.NewMemory()
	mix, err := bench.NewMix(bench.MixConfig{Workload: "transfer", Keys: bench.Keys{Prefix: "k", Count: 2}, Sizes: bench.FixedSize(32)})
	require.NoError(t, err)
	run := func(workers int, operations uint64) *bench.Result {
		runner, err := bench.NewRunner(bench.Config{Target: target, Workload: mix, Pace: bench.Pace{Workers: workers}, Operations: operations})
		require.NoError(t, err)
		result, err := runner.Run(t.Context())
		require.NoError(t, err)
		return result
	}
	_, err = bench.Load(t.Context(), bench.LoadConfig{Target: target, Keys: mix.Keys, Sizes: mix.Sizes})
	require.NoError(t, err)
	result := run(1, 5)
	require.EqualValues(t, 5, result.FewestOfAWorker)
	require.EqualValues(t, 5*2*(13+32), result.UserBytes)
	require.Zero(t, run(3, 2).FewestOfAWorker)

	_, err = target.Put(t.Context(), mix.Keys.Append(nil, 1), []byte("wrong"))
	require.NoError(t, err)
	require.Equal(t, map[string]uint64{"corrupt": 1}, run(1, 1).Errors)
}
