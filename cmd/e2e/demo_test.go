package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/sample"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// TestDemonstration clicks through what `make run` shows: sample traffic, a join, a kill, a return and a removal.
func TestDemonstration(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	data := filepath.Join(t.TempDir(), "cluster")
	d := openDashboard(t, browser.Open(t), startDev(t, "--processes", "--data", data))
	d.Click("Start traffic")
	d.awaitTraffic()
	d.Click("Add a node")
	d.UntilText("#story", "n4 takes a little from everyone")
	d.awaitMoves("n4 has its share")

	d.requireButtonsNearTheRing(t)

	pid := d.dev.pidOf(t, "n2")
	d.Click("Kill n2")
	d.UntilText("#story", "n2 is down. Every key still answers")
	require.ErrorIs(t, syscall.Kill(pid, 0), syscall.ESRCH, "the process has ended")
	d.UntilText("#plot", "n2 fails")
	require.Empty(t, d.Audit())
	d.Click("Start n2")
	d.UntilText("#status", "healthy")

	d.Click("Plan to remove n1")
	d.UntilText("#panel", "will move")
	var covered bool
	d.Eval(`(r => !document.elementFromPoint(r.x + r.width / 2, r.y + r.height / 2).closest('#plot'))(
		(scrollTo(0, 0), document.querySelector('#plot svg').getBoundingClientRect()))`, &covered)
	require.False(t, covered, "the form leaves the chart visible")
	d.confirm(t, "Remove n1")
	d.awaitMoves("n1 is removed")
	await.Until(t, "the directory of n1 is deleted", func() bool {
		_, err := os.Stat(filepath.Join(data, "n1"))
		return os.IsNotExist(err)
	})

	keys := sample.Default().Keys
	failed, lost, writes := d.stopTraffic(t)
	require.Equal(t, [2]int{0, 0}, [2]int{failed, lost}, d.Text("#traffic"))
	require.Greater(t, writes, keys)
	require.Equal(t, strconv.Itoa(keys), strings.TrimSpace(d.dev.ok(t, "ls", sample.Prefix, "--count")))

	// The count is no constant: a key that is gone is a lost write. The traffic reaches this key last.
	d.dev.ok(t, "del", fmt.Sprintf("%s%05d", sample.Prefix, keys-1))
	d.Click("Start traffic")
	_, lost, _ = d.stopTraffic(t)
	require.Equal(t, 1, lost)
	require.Empty(t, d.faults())
	require.Empty(t, d.Audit())
	require.Contains(t, d.dev.stop(t), "1 of ")

	// The same command brings back the added node, and not the removed one.
	again := startDev(t, "--nodes", "3", "--data", data)
	require.Regexp(t, `(?s)\nn2 .*\nn3 .*\nn4 `, again.ok(t, "members"))
	require.NotContains(t, again.stop(t), "  n1 ")
}

// requireButtonsNearTheRing looks at the page on a phone.
func (d *dashboard) requireButtonsNearTheRing(t *testing.T) {
	d.Resize(390, 844)
	defer d.Resize(1440, 900)
	d.UntilText("#handy", "Kill n4")
	require.Regexp(t, `(?s)Add a node.*Make keys hot`, d.Text("#handy"))
	var height float64
	d.Eval(`document.querySelector('#handy').getBoundingClientRect().bottom - document.querySelector('#ring').getBoundingClientRect().top`, &height)
	require.Less(t, height, 480.0, "the ring and the buttons fit on one screen")
}

// awaitTraffic waits until the sample traffic has loaded its keys.
func (d *dashboard) awaitTraffic() {
	for percent := 10; percent < 100; percent += 10 { // a busy machine may be slow, but must make progress
		d.Until(fmt.Sprintf(`(t => t.innerText.includes('requests/s') || parseFloat(t.querySelector('.bar b')?.style.width) > %d)(
			document.querySelector('#traffic'))`, percent))
	}
	d.UntilText("#traffic", "400 requests/s on 100 MB")
}

// awaitMoves waits while an operation makes progress, until the chart has its mark.
func (d *dashboard) awaitMoves(mark string) {
	for percent := 10; percent < 100; percent += 10 {
		d.Until(moved(percent) + ` || document.querySelector('#plot').textContent.includes(` + strconv.Quote(mark) + `)`)
	}
	d.UntilText("#plot", mark)
}

// stopTraffic stops the sample traffic, and returns the counts that the page shows after the last check.
func (d *dashboard) stopTraffic(t *testing.T) (failed, lost, writes int) {
	t.Helper()
	d.Click("Stop traffic")
	d.UntilText("#traffic", "Stopped.")
	text := strings.ReplaceAll(d.Text("#counts"), ",", "")
	_, err := fmt.Sscanf(text, "%d failed %d of %d acknowledged writes lost", &failed, &lost, &writes)
	require.NoError(t, err, text)
	return failed, lost, writes
}

// pidOf reads the pid of a member from the state file.
func (d *devRun) pidOf(t *testing.T, id string) int {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(d.runtime, "kring", fmt.Sprintf("dev-%d.json", d.cmd.Process.Pid)))
	require.NoError(t, err)
	found := regexp.MustCompile(`"` + id + `": ([1-9]\d*)`).FindSubmatch(text)
	require.NotNil(t, found, "%s", text)
	pid, err := strconv.Atoi(string(found[1]))
	require.NoError(t, err)
	return pid
}

// TestDevSettingsAndOrders checks in both modes that the flags reach the gateway, and who may give orders.
func TestDevSettingsAndOrders(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	for _, processes := range []string{"--processes=false", "--processes"} {
		t.Run(processes, func(t *testing.T) {
			data := filepath.Join(t.TempDir(), "cluster")
			d := startDev(t, processes, "--secure", "--nodes", "1", "--data", data, "--max-value-bytes", "3M", "--allow-host", "kv.example.org",
				"--partitions", "16")
			token, err := os.ReadFile(filepath.Join(data, "token"))
			require.NoError(t, err)
			admin := strings.TrimSpace(string(token))
			d.env = append(d.env, "KRING_TOKEN="+admin, "KRING_CA="+filepath.Join(data, "identities", "ca.pem"))
			require.Regexp(t, `partitions +16,`, d.ok(t, "status"))
			reader := strings.TrimSpace(d.ok(t, "token", "create", "reader", "--read-all"))
			status := func(method, path, token string, change func(*http.Request)) int {
				r, err := http.NewRequestWithContext(t.Context(), method, d.addr+path, http.NoBody)
				require.NoError(t, err)
				r.Header.Set("Authorization", "Bearer "+token)
				if change != nil {
					change(r)
				}
				answer, err := http.DefaultClient.Do(r)
				require.NoError(t, err)
				require.NoError(t, answer.Body.Close())
				return answer.StatusCode
			}
			_, code := d.kring(t, random(t, 2<<20), "put", "large", "-")
			require.Equal(t, exit.OK, code)
			require.Equal(t, 200, status("GET", "/v1/dev", admin, func(r *http.Request) { r.Host = "kv.example.org" }))
			require.Equal(t, 421, status("GET", "/v1/dev", admin, func(r *http.Request) { r.Host = "other.example.org" }))

			await.Until(t, "the gateway knows the reader", func() bool { return status("GET", "/v1/dev", reader, nil) == 200 })
			for _, order := range [][2]string{{"POST", "/nodes"}, {"POST", "/members/n1/kill"}, {"POST", "/members/n1/start"}, {"PUT", "/traffic"}} {
				method, path := order[0], "/v1/dev"+order[1]
				require.Equal(t, 401, status(method, path, "", nil), path)
				require.Equal(t, 403, status(method, path, reader, nil), path)
				require.Equal(t, 403, status(method, path, admin, func(r *http.Request) { r.Header.Set("Sec-Fetch-Site", "cross-site") }), path)
			}
			require.Equal(t, 409, status("POST", "/v1/dev/members/n9/kill", admin, nil))

			require.Contains(t, d.ok(t, "dev", "add"), "n2: added")
			d.ok(t, "dev", local.ActionKill, "n2")
			require.Equal(t, 200, status("POST", "/v1/dev/members/n2/start", admin, nil))
			require.DirExists(t, filepath.Join(data, "n2"))
			d.stop(t)
		})
	}
}
