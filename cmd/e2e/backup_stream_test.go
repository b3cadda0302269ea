package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/stats"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// periodsIn returns the periods in the JSON of kring backup list; nil if the text is something else.
func periodsIn(text string) []readback.Period {
	var listed struct{ Periods []readback.Period }
	if json.Unmarshal([]byte(text), &listed) != nil {
		return nil
	}
	return listed.Periods
}

// streamRun is a cluster with a continuous backup.
type streamRun struct {
	*operated // without a fixture: kring dev runs the cluster
	redis     *redis.Client
	target    string
	flags     []string    // flags of the continuous backup
	token     string      // token of the continuous backup
	server    *os.Process // the S3 server; nil: the target is a directory
	log       string      // the file with the messages of the stream
	stream    *exec.Cmd
}

// TestStream runs a bank, renamed collections and short TTLs while nodes die and join, and while the stream is killed. Then it
// restores random seconds, and compares each with what the clients have seen.
//
//   - KRING_E2E_STREAM=10m repeats the faults for that time, and restores 50 seconds.
//   - KRING_E2E_STREAM_VARIANT=secure-s3 uses a secure cluster, encryption, and rclone as an S3 server that also pauses.
func TestStream(t *testing.T) {
	slowtest.Mark(t)
	duration, restores := setting(t, "KRING_E2E_STREAM", 0, time.ParseDuration), 50
	if duration == 0 {
		restores = 6
		t.Parallel()
	}
	s := startStreamRun(t, os.Getenv("KRING_E2E_STREAM_VARIANT"), max(duration/4, 15*time.Second))
	load := startRedisLoad(t, redisPace{writers: 10 * time.Millisecond, counters: 200 * time.Millisecond}, s.redis)
	s.startStream(t)
	began := s.awaitMoment(t)
	for round := 0; round == 0 || time.Since(began) < duration; round++ {
		s.faults(t, round)
	}
	ended := s.awaitMoment(t)
	require.NoError(t, load.check(t.Context()))
	require.Contains(t, s.ok(t, "status"), "saved up to")
	require.NoError(t, s.stream.Process.Signal(syscall.SIGTERM))
	require.NoError(t, s.stream.Wait())
	messages, err := os.ReadFile(s.log)
	require.NoError(t, err)
	t.Logf("the stream said:\n%s\n%s", messages, s.ok(t, "backup", "verify", s.target))
	require.NotContains(t, string(messages), "the period has ended")
	require.NotContains(t, string(messages), "with tokens", "the stream needs no administrator")

	var ages []time.Duration
	for i := range restores {
		at := began.Add(time.Second + rand.N(ended.Sub(began)-time.Second)).Truncate(time.Second)
		prefix := fmt.Sprintf("restored/%d/", i)
		result := decoded[readback.RestoreResult](t, s.ok(t, "restore", s.target, "--at", archive.FormatMoment(at), "--prefix", livePrefix, "--to-prefix", prefix,
			fmt.Sprint("--extend-ttl=", i%2 == 0), "-o", "json"))
		require.False(t, result.Moment.After(at))
		require.Empty(t, result.NotRestored)
		require.NoError(t, load.checkMoment(t.Context(), s.redis, prefix, result.Moment, result.Moment), "at %s", archive.FormatMoment(result.Moment))
		lasting, err := s.redis.Keys(t.Context(), prefix+"kept/*").Result()
		require.NoError(t, err)
		require.GreaterOrEqual(t, int(result.Written+result.Expired)-len(lasting), load.unexpired(result.Moment), "keys with a TTL")
		ages = append(ages, at.Sub(result.Moment))
	}
	slices.Sort(ages)
	t.Logf("%d restores of %s are exact. Their moments lie before --at by %s (median) and %s (most)", restores, rounded(ended.Sub(began)),
		stats.Median(ages), ages[len(ages)-1])
	if duration > 0 { // the warning takes 30 s
		await.Until(t, "the status warns", func() bool { return strings.Contains(s.ok(t, "status"), "has saved nothing since") })
		t.Log(s.ok(t, "status"))
	}
	require.Contains(t, string(messages), "has all writes up to")
	require.Contains(t, s.ok(t, "status"), "ago in "+s.target)
	s.ok(t, "backup", "--abandon-stream", s.target)
	require.NotContains(t, s.ok(t, "status"), "saved up to")
}

func startStreamRun(t *testing.T, variant string, every time.Duration) *streamRun {
	dir, address := t.TempDir(), loopbackAddress(t)
	s := &streamRun{target: filepath.Join(dir, "backups"), log: filepath.Join(dir, "log"), flags: []string{"--every", every.String()}}
	var d *devRun
	var token string
	if variant == "" {
		d = startDev(t, "--processes", "--redis", address)
	} else {
		require.Equal(t, "secure-s3", variant)
		needPrograms(t, "rclone")
		d, token = startSecure(t, "--processes", "--redis", address)
	}
	t.Cleanup(func() { d.stop(t) })
	s.operated = &operated{env: slices.DeleteFunc(d.with(token).env, func(v string) bool {
		return !strings.HasPrefix(v, "KRING_") && !strings.HasPrefix(v, "XDG_RUNTIME_DIR=") || strings.HasPrefix(v, "KRING_E2E")
	})}
	s.env = append(s.env, "HOME="+dir)
	s.redis = redis.NewClient(&redis.Options{Addr: address, Password: token, MaxRetries: -1, ReadTimeout: callWithin, PoolSize: 16})
	t.Cleanup(func() { require.NoError(t, s.redis.Close()) })
	if variant != "" {
		server, key := loopbackAddress(t), filepath.Join(dir, "backup.key")
		require.NoError(t, os.MkdirAll(filepath.Join(dir, "s3", "bucket"), 0o700))
		s.server, _ = serveProgram(t, server, "rclone", "serve", "s3", filepath.Join(dir, "s3"), "--addr", server, "--auth-key", "operator,secret")
		s.env = append(s.env, "AWS_ENDPOINT_URL=http://"+server, "AWS_ACCESS_KEY_ID=operator", "AWS_SECRET_ACCESS_KEY=secret", "KRING_DECRYPT_WITH="+key)
		s.token = strings.TrimSpace(s.ok(t, "token", "create", "backup", "--read-all"))
		s.target, s.flags = "s3://bucket/kring", append(s.flags, "--encrypt-to", strings.TrimSpace(s.ok(t, "backup", "keygen", key)))
	}
	s.ok(t, "rebalance", "limits", "--guard", "off")
	return s
}

func (s *streamRun) startStream(t *testing.T) {
	kring, err := binary()
	require.NoError(t, err)
	log, err := os.OpenFile(s.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	require.NoError(t, err)
	s.stream = exec.CommandContext(t.Context(), kring, append([]string{"backup", s.target, "--continuous"}, s.flags...)...)
	s.stream.Env, s.stream.Stdout, s.stream.Stderr = append(slices.Clone(s.env), "KRING_TOKEN="+s.token), log, log
	require.NoError(t, s.stream.Start())
	require.NoError(t, log.Close())
}

// awaitMoment returns a moment of the stream that is later than the call.
func (s *streamRun) awaitMoment(t *testing.T) time.Time {
	ctx, cancel := context.WithTimeout(t.Context(), healthyWithin)
	defer cancel()
	for now := time.Now(); backoff.Sleep(ctx, 500*time.Millisecond); {
		if periods := periodsIn(s.ok(t, "backup", "list", s.target, "-o", "json")); len(periods) > 0 && periods[len(periods)-1].To.After(now) {
			return periods[len(periods)-1].To
		}
	}
	messages, err := os.ReadFile(s.log)
	t.Fatalf("the stream saves nothing. It said (%v):\n%s", err, messages)
	return time.Time{}
}

// faults runs one round. The stream must save a moment after each fault.
func (s *streamRun) faults(t *testing.T, round int) {
	node := fmt.Sprint("n", 1+round%3)
	s.ok(t, "dev", "kill", node)
	s.awaitMoment(t)
	s.ok(t, "dev", "start", node)
	if round%8 == 0 && round < 16 {
		s.ok(t, "dev", "add")
	}
	s.awaitMoment(t)
	require.NoError(t, s.stream.Process.Kill())
	require.ErrorContains(t, s.stream.Wait(), "killed")
	letPass(t, rand.N(3*time.Second))
	s.startStream(t)
	s.awaitMoment(t)
	if s.server != nil {
		require.NoError(t, s.server.Signal(syscall.SIGSTOP))
		letPass(t, rand.N(5*time.Second))
		require.NoError(t, s.server.Signal(syscall.SIGCONT))
	}
	s.ok(t, "wait", "--healthy", "--timeout", "5m")
	if round > 0 {
		letPass(t, 10*time.Second)
	}
}
