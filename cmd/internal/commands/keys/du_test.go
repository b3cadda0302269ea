package keys

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
)

func TestDuMarksEstimatesAndQuotesNames(t *testing.T) {
	var out strings.Builder
	require.NoError(t, printUsage(&out, &api.Usage{
		Total: api.Amount{Keys: 1000, Bytes: 4096, Estimate: true}, KeysRead: 250, Other: api.Amount{Keys: 1, Bytes: 24}, Limited: true,
		Parts: []api.UsagePart{
			{Prefix: "a\x1b[2J\n/", Amount: api.Amount{Keys: 990, Bytes: 3072, Estimate: true}},
			{PrefixBase64: "_zo", Amount: api.Amount{Keys: 5, Bytes: 600}}, {Direct: true, Amount: api.Amount{Keys: 4, Bytes: 400}},
		},
		Largest: []api.LargeKey{{Key: "b\tc", Bytes: 300}},
	}))
	require.Equal(t, `SIZE      SHARE  KEYS   PREFIX
~3.0 KiB  75%    ~990   "a\x1b[2J\n/"
600 B     14%    5      "\xff:"
400 B     9%     4      (no further part)
24 B      0.6%   1      (other parts)
~4.0 KiB  100%   ~1000  (total)

SIZE   LARGEST KEYS
300 B  "b\tc"

~ marks an estimate. The nodes have read 25% of the keys, so a large key may be missing. A longer --timeout reads more.
Only keys that your token may read are counted.
`, out.String())
	require.NoError(t, missingPartitionsError(nil))
	require.EqualError(t, missingPartitionsError([]api.UsageGap{{Partitions: 2, Error: "node n1 is down"}, {Partitions: 1, Error: "node n2 is down"}}),
		"the figures lack 3 partitions: node n1 is down; node n2 is down")
}
