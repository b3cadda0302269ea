package e2e

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/e2e/internal/breakage"
	"github.com/kringdb/kring/cmd/e2e/internal/netns"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/sheet"
	"github.com/kringdb/kring/internal/testkit/await"
)

var etcdMembers = []string{"e1", "e2", "e3"}

// degradedEtcd is three members of etcd, each with a network of its own. e3 is degraded, and the clients call e1.
type degradedEtcd struct {
	links    *netns.Network
	degraded *local.Process
}

// figureEtcdAilments gives etcd the degradations of figureAilments: first a follower, then the leader.
// It needs etcd and strace in PATH.
func figureEtcdAilments(t *testing.T) {
	require.NoError(t, netns.CheckSupported())
	out := sheet.New("ailments-etcd", "fault", "slow follower: write", "read", "failed", "slow leader: write", "read", "failed")
	out.Note(t, etcdVersion(t)+".")
	out.Note(t, fmt.Sprintf("Measurement begins %.0f s after the fault.", noticeFor.Seconds()))
	for _, one := range chosen(hostDegradations) {
		cells := []string{one.text}
		for _, leader := range []string{"e1", "e3"} {
			if one.kind == noDegradation && leader == "e3" {
				cells = append(cells, "", "", "")
				continue
			}
			t.Run(fmt.Sprint(one.kind, ", ", leader, " leads"), func(t *testing.T) {
				degradation := breakage.Degradations[one.kind]
				e := startEtcd(t, degradation.SyncDelay)
				await.Until(t, leader+" leads", func() bool { return e.makeLeader(t.Context(), leader) })
				if degradation.PausePeriod > 0 {
					e.degraded.Stutter(degradation.PauseDuration, degradation.PausePeriod)
				}
				if degradation.AffectsLinks() {
					require.NoError(t, degradation.ImpairLinks(e.links, "e3", etcdMembers))
				}
				s := offer(t, e.request, noticeFor, measureFor(t))
				require.NoError(t, e.degraded.EndStutter())
				cells = append(cells, latencyText(s.writes), latencyText(s.reads), fmt.Sprint(s.failed))
			})
		}
		out.Row(t, cells...)
	}
}

func etcdVersion(t *testing.T) string {
	t.Helper()
	version, _, _ := strings.Cut(program(t, "etcd", "--version"), "\n")
	return strings.Replace(version, " Version:", "", 1)
}

// startEtcd starts the members. strace adds slowSync to each sync of e3, and stops it for no other call.
func startEtcd(t *testing.T, slowSync time.Duration) *degradedEtcd {
	t.Helper()
	etcd, err := exec.LookPath("etcd")
	require.NoError(t, err)
	links, err := netns.New(etcdMembers)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, links.Close()) })
	e, dir := &degradedEtcd{links: links}, t.TempDir()
	var initial []string
	for _, id := range etcdMembers {
		initial = append(initial, id+"="+e.url(id, 2380))
	}
	for _, id := range etcdMembers {
		words := links.CommandPrefix(id)
		if id == "e3" && slowSync > 0 {
			words = append(words, "strace", "-D", "-f", "--seccomp-bpf", "-o", "/dev/null", "-e", "trace=fsync,fdatasync",
				"-e", fmt.Sprint("inject=fsync,fdatasync:delay_exit=", slowSync.Microseconds()))
		}
		words = slices.Concat(words, []string{
			etcd, "--name", id, "--data-dir", filepath.Join(dir, id), "--initial-cluster", strings.Join(initial, ","),
			"--listen-peer-urls", e.url(id, 2380), "--initial-advertise-peer-urls", e.url(id, 2380),
			"--listen-client-urls", e.url(id, 2379), "--advertise-client-urls", e.url(id, 2379),
		})
		p, err := local.StartProcess(local.Command{Name: id, Binary: words[0], Args: words[1:], Log: filepath.Join(dir, id+".log")})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, p.Kill()) })
		e.degraded = p
	}
	return e
}

func (e *degradedEtcd) url(id string, port int) string {
	return fmt.Sprint("http://", e.links.Address(id), ":", port)
}

func (e *degradedEtcd) post(ctx context.Context, id, path, body string) (*http.Request, error) {
	return http.NewRequestWithContext(ctx, http.MethodPost, e.url(id, 2379)+path, strings.NewReader(body))
}

func (e *degradedEtcd) request(ctx context.Context, write bool, key string) (*http.Request, error) {
	encode := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	if write {
		return e.post(ctx, "e1", "/v3/kv/put", fmt.Sprintf(`{"key":%q,"value":%q}`, encode(key), encode(degradationValue)))
	}
	return e.post(ctx, "e1", "/v3/kv/range", fmt.Sprintf(`{"key":%q}`, encode(key)))
}

// etcdStatus is the part of a member's status that names the leader.
type etcdStatus struct {
	Header struct {
		MemberID string `json:"member_id"`
	} `json:"header"`
	Leader string `json:"leader"`
}

// ask calls a member's maintenance service. The result is empty if the call fails.
func (e *degradedEtcd) ask(ctx context.Context, id, call, body string) (s etcdStatus) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	r, err := e.post(ctx, id, "/v3/maintenance/"+call, body)
	if err != nil {
		return s
	}
	r.Close = true
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return s
	}
	defer response.Body.Close()
	if json.NewDecoder(response.Body).Decode(&s) != nil {
		return etcdStatus{}
	}
	return s
}

// makeLeader reports whether a member leads. If not, it asks the leader to hand over.
func (e *degradedEtcd) makeLeader(ctx context.Context, id string) bool {
	s := e.ask(ctx, id, "status", "{}")
	own := s.Header.MemberID
	for _, other := range etcdMembers {
		if own != "" && s.Leader != own {
			e.ask(ctx, other, "transfer-leadership", fmt.Sprintf(`{"targetID":%q}`, own))
		}
	}
	return own != "" && s.Leader == own
}
