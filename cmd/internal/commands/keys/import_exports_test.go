package keys

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/cli/clitest"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/records/importer"
	"github.com/kringdb/kring/gateway/api"
)

// etcdExport returns an export with the keys 0 to n-1, and with further members of kvs.
func etcdExport(n int, further string) string {
	var text strings.Builder
	text.WriteString(`{"header":{"revision":1},"kvs":[`)
	for i := range n {
		fmt.Fprintf(&text, `{"key":%q,"value":"dg=="},`, base64.StdEncoding.EncodeToString(fmt.Append(nil, i)))
	}
	return text.String() + further + "]}\n"
}

const leasedKey = `{"key":"bG9jaw==","value":"dg==","lease":7}`

// TestImportChecksAnExportFirst: a fault at the end of the file keeps the keys before it from being stored.
func TestImportChecksAnExportFirst(t *testing.T) {
	s := &fakeStore{cluster: "c1"}
	address := s.start(t)
	large := fmt.Sprintf(`{"key":"Ymln","value":%q}`, base64.StdEncoding.EncodeToString(make([]byte, 1<<20+1)))
	path := clitest.File(t, "etcd.json", etcdExport(2, leasedKey+","+large))
	code, out, _ := kring("import", path, "--addr", address, "--dry-run")
	require.Equal(t, exit.Failed, code)
	require.Contains(t, out, `skipped: key "lock": it has a lease`)
	require.Contains(t, out, `does not fit: key "big"`)
	for file, want := range map[string]string{path: `does not fit: key "big"`, clitest.File(t, "cut.json", etcdExport(2, leasedKey)[:100]): "no complete export"} {
		code, _, errs := kring("import", file, "--addr", address)
		require.Equal(t, exit.Failed, code)
		require.Contains(t, errs, want)
		require.Contains(t, errs, "nothing was stored")
	}
	require.Empty(t, s.lines)
	code, _, errs := kring("import", path, "--addr", address, "--skip-unfit")
	require.Equal(t, exit.OK, code, errs)
	require.Equal(t, map[string]string{"0": `"v"`, "1": `"v"`}, s.values)
	for _, text := range []string{`does not fit: key "big"`, "skipped 1 key with a lease", "skipped 1 item that would not fit"} {
		require.Contains(t, errs, text)
	}
}

// TestEmptyFileProvesNothing: an export that fails leaves an empty file.
func TestEmptyFileProvesNothing(t *testing.T) {
	address, path := (&fakeStore{cluster: "c1"}).start(t), clitest.File(t, "etcd.json", "")
	for _, flags := range [][]string{{}, {"--compare"}, {"--format", "etcd"}, {"--format", "consul", "--dry-run"}} {
		code, _, errs := kring(append([]string{"import", path, "--addr", address}, flags...)...)
		require.NotEqual(t, exit.OK, code, flags)
		require.Contains(t, errs, "the file is empty")
	}
}

func TestImportOfAFileHasNoRate(t *testing.T) {
	s := &fakeStore{cluster: "c1"}
	args := []string{"import", clitest.File(t, "etcd.json", etcdExport(2, leasedKey)), "--addr", s.start(t)}
	code, _, errs := kring(append(args, "--rate", "10")...)
	require.Equal(t, exit.Usage, code, errs)
	code, _, errs = kring(append(args, "--config", clitest.File(t, "kring.yaml", "rate: 10\n"))...)
	require.Equal(t, exit.OK, code, "the top level is meant for all commands: %s", errs)
	require.Contains(t, errs, "--rate applies only to Redis")
}

func TestImportOfAnExportIsRepeated(t *testing.T) {
	const all = importer.MaxRequestRecords + 10
	path := clitest.File(t, "etcd.json", etcdExport(all, leasedKey))
	s := &fakeStore{cluster: "c1", fail: func(request int, _ *api.BatchLine) *api.BatchAnswer {
		if request == 2 {
			return &api.BatchAnswer{Code: "forbidden"}
		}
		return nil
	}}
	address := s.start(t)
	code, _, errs := kring("import", path, "--addr", address)
	require.Equal(t, exit.Failed, code)
	require.Contains(t, errs, fmt.Sprintf(`key "%d": no`, importer.MaxRequestRecords))
	code, _, errs = kring("import", path, "--addr", address)
	require.Equal(t, exit.OK, code, errs)
	require.Len(t, s.values, all)
}
