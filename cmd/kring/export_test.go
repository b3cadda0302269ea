package main

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/internal/tree"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// shop is a cluster with two large lists of jobs below shop/, and one below secret/. A token may read only shop/.
type shop struct {
	t                  *testing.T
	address, tokenFile string
	port               *redis.Client
}

const shopJobs = 3000

func startShop(t *testing.T) *shop {
	t.Helper()
	layout, err := local.NewTopology(local.TopologySpec{
		Dir: t.TempDir(), Coordinators: 1, Nodes: 2, Gateways: 1, Partitions: 16, Redis: true,
	})
	require.NoError(t, err)
	c := local.New(layout, local.InProcess{Logger: slog.New(slog.DiscardHandler), Version: "test"})
	require.NoError(t, c.StartAll())
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, c.WaitHealthy(ctx))
	gateway := layout.FirstWithRole(local.Gateway)
	s := &shop{t: t, address: gateway.Endpoint(), tokenFile: filepath.Join(t.TempDir(), "token")}
	s.port = redis.NewClient(&redis.Options{Addr: gateway.Redis, ReadTimeout: time.Minute})
	t.Cleanup(func() { require.NoError(t, s.port.Close()) })
	for _, list := range []string{"shop/active", "shop/waiting", "secret/jobs"} {
		jobs := make([]any, shopJobs)
		for i := range jobs {
			jobs[i] = fmt.Sprintf("%s %0100d", list, i)
		}
		require.NoError(t, s.port.RPush(ctx, list, jobs...).Err())
	}
	coordinator := "--coordinator=" + layout.FirstWithRole(local.Coordinator).Listen
	s.ok("", "token", "create", "anonymous", "--admin", coordinator)
	secret := s.ok("", "token", "create", "shop", "--read", "shop/", coordinator)
	require.NoError(t, os.WriteFile(s.tokenFile, []byte(secret), 0o600))
	await.Until(t, "the gateway to know the token", func() bool {
		_, _, errs := kring("ls", "secret/", "--addr", s.address, "--token-file", s.tokenFile)
		return strings.Contains(errs, "403")
	})
	return s
}

func (s *shop) ok(input string, args ...string) string {
	s.t.Helper()
	var out, errs bytes.Buffer
	code := run(append(args, "--addr", s.address), strings.NewReader(input), &out, &errs)
	require.Equal(s.t, exit.OK, code, errs.String())
	return out.String()
}

// pausingWriter calls pause before it takes the first text.
type pausingWriter struct {
	bytes.Buffer
	pause func()
}

func (w *pausingWriter) Write(p []byte) (int, error) {
	w.pause()
	return w.Buffer.Write(p)
}

func TestExportIsOneMoment(t *testing.T) {
	slowtest.Mark(t)
	s := startShop(t)
	t.Run("a transaction while the reader pauses", s.exportBesideTransaction)
	t.Run("collections that keep changing", s.exportBesideWriter)
	t.Run("a token sees only its prefix", s.readOtherPrefix)
	t.Run("a token sees a renamed collection only while it has its prefix", s.readRenamedCollection)
}

// readRenamedCollection reads the logs in ranges that end while a list belongs to another prefix.
func (s *shop) readRenamedCollection(t *testing.T) {
	options, err := rest.ReadOptions("", s.tokenFile)
	require.NoError(t, err)
	limited, err := rest.NewWithOptions([]string{s.address}, options)
	require.NoError(t, err)
	defer limited.Close()
	ctx, own := t.Context(), limited.ExportClient(time.Minute, []byte("shop/"))
	var cuts []*kringv1.BackupPositions
	cut := func(changes ...redis.Cmder) {
		for _, change := range changes {
			require.NoError(t, change.Err())
		}
		at, err := own.Positions(ctx, false)
		require.NoError(t, err)
		cuts = append(cuts, at)
	}
	// read returns the changes after each of these cuts, up to the next one, from one request for each partition.
	read := func(steps ...int) (text string) {
		for i := range cuts[0].GetPartitions() {
			req := &kringv1.ReadLogsRequest{ClusterId: cuts[0].GetClusterId()}
			for _, step := range steps {
				since, until := cuts[step].GetPartitions()[i].GetSeq(), cuts[step+1].GetPartitions()[i].GetSeq()
				r := &kringv1.LogRange{Partition: uint32(i), Since: since, Until: until, MarkSeq: since}
				req.Ranges = append(req.Ranges, r)
			}
			logs, err := own.ReadLogs(ctx, req)
			require.NoError(t, err)
			for _, page := range logs.GetPages() {
				text += string(page.GetRecords())
			}
		}
		return text
	}
	const middle = shopJobs / 2
	cut()
	cut(s.port.LSet(ctx, "secret/jobs", middle, "<before>"))
	cut(s.port.LSet(ctx, "secret/jobs", middle, ""), s.port.Rename(ctx, "secret/jobs", "shop/jobs"))
	cut(s.port.LSet(ctx, "shop/jobs", middle, "<during>"))
	require.False(t, strings.Contains(read(0), "<before>"))
	require.True(t, strings.Contains(read(2), "<during>"))
	cut(s.port.Rename(ctx, "shop/jobs", "secret/jobs"))
	cut(s.port.LSet(ctx, "secret/jobs", middle, "<after>"))
	require.False(t, strings.Contains(read(1, 4), "<after>"))
}

func (s *shop) exportBesideTransaction(t *testing.T) {
	s.t = t
	s.ok("", "txn", "put", "shop/a/ann", "100", "put", "shop/a/job", "1", "put", "shop/z/bob", "0")
	out := &pausingWriter{pause: sync.OnceFunc(func() {
		s.ok("", "txn", "put", "shop/a/ann", "70", "put", "shop/z/bob", "30",
			"delete", "shop/a/job", "put", "shop/a/new", "1")
		require.NoError(t, s.port.LMove(t.Context(), "shop/waiting", "shop/active", "left", "right").Err())
	})}
	var errs bytes.Buffer
	args := []string{"export", "shop/", "--addr", s.address, "--token-file", s.tokenFile}
	require.Equal(t, exit.OK, run(args, nil, out, &errs), errs.String())
	require.Contains(t, errs.String(), "keys that changed during the export")
	const equal = "are equal: 5 keys"
	s.ok("", "default-ttl", "set", "copy/", "1h")
	s.ok(out.String(), "import", "-", "--prefix", "copy/")
	require.Contains(t, s.ok(out.String(), "import", "-", "--prefix", "copy/", "--compare"), equal)
	require.Contains(t, s.ok(s.ok("", "export", "shop/"), "import", "-", "--prefix", "copy/", "--compare"), equal)
	require.EqualValues(t, -1, s.port.TTL(t.Context(), "copy/shop/a/ann").Val(), "the key stays permanent")
}

func (s *shop) exportBesideWriter(t *testing.T) {
	s.t = t
	ctx, stop := context.WithCancel(t.Context())
	var writer errgroup.Group
	defer func() {
		stop()
		require.NoError(t, writer.Wait())
	}()
	require.NoError(t, s.port.Set(ctx, "shop/count", s.port.LLen(ctx, "shop/active").Val(), 0).Err())
	writer.Go(func() (err error) {
		for n := 0; err == nil && ctx.Err() == nil; n++ {
			from, to, step := "shop/waiting", "shop/active", int64(1)
			if n/1000%2 == 1 {
				from, to, step = to, from, -1
			}
			_, err = s.port.TxPipelined(t.Context(), func(p redis.Pipeliner) error {
				p.LMove(t.Context(), from, to, "left", "right")
				p.IncrBy(t.Context(), "shop/count", step)
				return p.LMove(t.Context(), "secret/jobs", "secret/jobs", "left", "right").Err()
			})
		}
		return err
	})
	file := filepath.Join(t.TempDir(), "shop.ndjson")
	if runtime.GOOS == "linux" {
		stdout, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE, 0o600) // as a shell does for >
		require.NoError(t, err)
		var errs bytes.Buffer
		require.Equal(t, exit.OK, run([]string{"export", "shop/", "--addr", s.address}, nil, stdout, &errs), &errs)
		require.NoError(t, stdout.Close())
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Equal(t, 1, bytes.Count(text, []byte(`{"key":"shop/count"`)), "a redirection has each key once")
	}
	for round, args := range [][]string{{"shop/", "--token-file", s.tokenFile}, {"shop/"}, {}} {
		s.ok("", append([]string{"export", "--file", file}, args...)...)
		copied := fmt.Sprint(round, "/")
		s.ok("", "import", file, "--prefix", copied)
		active := s.port.LRange(ctx, copied+"shop/active", 0, -1)
		waiting := s.port.LRange(ctx, copied+"shop/waiting", 0, -1)
		jobs := map[string]bool{}
		for _, job := range append(active.Val(), waiting.Val()...) {
			require.False(t, jobs[job], "a job is in both lists")
			jobs[job] = true
		}
		require.Len(t, jobs, 2*shopJobs)
		require.Equal(t, fmt.Sprint(len(active.Val())), s.port.Get(ctx, copied+"shop/count").Val())
	}
}

func (s *shop) readOtherPrefix(t *testing.T) {
	options, err := rest.ReadOptions("", s.tokenFile)
	require.NoError(t, err)
	limited, err := rest.NewWithOptions([]string{s.address}, options)
	require.NoError(t, err)
	defer limited.Close()
	for _, prefix := range []string{"", "secret/", "shop"} {
		_, err := limited.ExportClient(time.Minute, []byte(prefix)).Positions(t.Context(), true)
		require.ErrorContains(t, err, fmt.Sprint(http.StatusForbidden), prefix)
	}
	admin, err := rest.NewWithOptions([]string{s.address}, rest.Options{})
	require.NoError(t, err)
	defer admin.Close()
	own, all := limited.ExportClient(time.Minute, []byte("shop/")), admin.ExportClient(time.Minute, nil)
	at, err := own.Positions(t.Context(), true)
	require.NoError(t, err)
	var ownText, allText []byte
	for _, p := range at.GetPartitions() {
		r := &kringv1.LogRange{Partition: p.GetPartition(), Until: p.GetSeq()}
		req := &kringv1.ReadLogsRequest{ClusterId: at.GetClusterId(), Ranges: []*kringv1.LogRange{r}}
		logs, err := own.ReadLogs(t.Context(), req)
		require.NoError(t, err)
		ownText = append(ownText, logs.GetPages()[0].GetRecords()...)

		page := &kringv1.ReadPageRequest{ClusterId: at.GetClusterId(), Partition: p.GetPartition()}
		_, err = own.ReadPage(t.Context(), page)
		require.ErrorContains(t, err, "only the pages of collections")
		logs, err = all.ReadLogs(t.Context(), req)
		require.NoError(t, err)
		allText = append(allText, logs.GetPages()[0].GetRecords()...)
		var changed kringv1.BackupRecords
		require.NoError(t, changed.UnmarshalVTUnsafe(logs.GetPages()[0].GetRecords()))
		for _, r := range changed.GetRecords() {
			if _, number, _ := tree.ParseKey(string(r.GetKey())); number == 1 {
				page.From = r.GetKey()
				pages, err := own.ReadPage(t.Context(), page)
				require.NoError(t, err)
				ownText = fmt.Append(ownText, string(pages.GetRecords()), string(pages.GetFirstKey()),
					string(pages.GetLastKey()))
			}
		}
	}
	require.True(t, bytes.Contains(allText, []byte("secret/jobs 000")))
	require.True(t, bytes.Contains(ownText, []byte("shop/waiting 000")))
	require.False(t, bytes.Contains(ownText, []byte("secret/")))
}
