package e2e

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// TestMeasuringGuide runs the commands of docs/measuring.md from the mix to the gain. Only the rates, the durations,
// the number of keys and the directory differ, so that a busy machine passes too.
func TestMeasuringGuide(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	kring, err := binary()
	require.NoError(t, err)
	data, dir := t.TempDir(), t.TempDir()
	d := startDev(t, "--partitions", "8", "--data", data)
	var script string
	for _, block := range blocks(t, "docs/measuring.md", "console") {
		for line := range strings.Lines(block) {
			if command, ok := strings.CutPrefix(line, "$ "); ok {
				script += command
			}
		}
	}
	for _, change := range [][2]string{
		{"--keys 10000", "--keys 50"}, {"--rate 1000 --duration 10s", "--rate 20 --duration 500ms"},
		{"30s:0-1000,2m:1000,10s:5000", "200ms:0-50,200ms:50,100ms:100"}, {"dev add", "dev add --data " + data},
		// The first step has one operation, and the second is far beyond any cluster's capacity.
		{"--duration 5s --p99-limit 200ms --repeat 3", "--duration 1s --p99-limit 1m --rate 0.5 " +
			"--sweep-growth 1e7 --sweep-refine 0 --outstanding 2 --max-lag 1s"},
	} {
		require.Contains(t, script, change[0])
		script = strings.ReplaceAll(script, change[0], change[1])
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Env = dir, append(slices.Clone(d.env), "PATH="+filepath.Dir(kring)+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Regexp(t, `(?s)operation +ops/s.*stage +due.*capacity [^\n]* +0.5 +0.5 +1.000`, string(out))

	t.Run("a mix has the counts of the gateway", func(t *testing.T) { checkMixCounts(t, d) })
}

func checkMixCounts(t *testing.T, d *devRun) {
	counts := func() map[string]uint64 {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, d.addr+"/metrics", http.NoBody)
		require.NoError(t, err)
		response, err := http.DefaultClient.Do(request)
		require.NoError(t, err)
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		byMethod := map[string]uint64{}
		pattern := regexp.MustCompile(`kring_gateway_http_requests_total\{.*method="(\w+)".*} (\d+)`)
		for _, line := range pattern.FindAllStringSubmatch(string(text), -1) {
			n, err := strconv.ParseUint(line[2], 10, 64)
			require.NoError(t, err)
			byMethod[line[1]] += n
		}
		keys := regexp.MustCompile(`(?m)^kring_gateway_requests_total (\d+)$`).FindSubmatch(text)
		require.NotNil(t, keys)
		byMethod["keys"], err = strconv.ParseUint(string(keys[1]), 10, 64)
		require.NoError(t, err)
		return byMethod
	}
	const mix = "get,put,put-ttl,cas,rmw,insert,delete,list,scan,batch-get,batch-put,put-all"
	d.ok(t, "bench", "load", "--keys", "50", "--key-prefix", "mix")
	before, path := counts(), filepath.Join(t.TempDir(), "mix.json")
	out, code := d.kring(t, nil, "bench", "run", "--keys", "50", "--key-prefix", "mix", "--workload", mix,
		"--closed", "4", "--duration", "1s", "--timeout", "1m", "--max-failed", "0", "--json", path)
	require.Equal(t, exit.OK, code, out)
	after := counts()
	var r bench.Result
	readJSON(t, path, &r)
	sum := func(kinds string) (n uint64) {
		for kind := range strings.FieldsSeq(kinds) {
			n += r.Kinds[kind].Latency.Count
		}
		return n
	}
	require.Equal(t, sum("put put-ttl cas rmw insert"), after["PUT"]-before["PUT"])
	require.Equal(t, sum("delete"), after["DELETE"]-before["DELETE"])
	require.Equal(t, sum("batch-get batch-put put-all"), after["POST"]-before["POST"])
	require.Less(t, sum("get cas rmw list scan"), after["GET"]-before["GET"], "the run also polls the cluster's state")

	d.ok(t, "bench", "run", "--keys", "50", "--key-prefix", "mix", "--no-load", "--rate", "40", "--duration", "1s",
		"--workload", "get,cas,delete,batch-get:2", "--timeout", "1m", "--max-lag", "1m", "--json", path)
	r = bench.Result{}
	readJSON(t, path, &r)
	require.Equal(t, sum("get cas cas delete batch-get batch-get"), counts()["keys"]-after["keys"], "without the polls")
}
