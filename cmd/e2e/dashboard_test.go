package e2e

import (
	"bytes"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// dashboard is the page of a `kring dev` process in a real browser.
type dashboard struct {
	*browser.Page
	dev  *devRun
	rest *rest.Client
}

func openDashboard(t *testing.T, page *browser.Page, dev *devRun) *dashboard {
	t.Helper()
	client, err := rest.New([]string{dev.addr})
	require.NoError(t, err)
	t.Cleanup(client.Close)
	page.Navigate(dev.addr)
	return &dashboard{Page: page, dev: dev, rest: client}
}

// Audit returns the findings of axe-core. On a busy machine, the page may dim itself because its data is late, and then lacks contrast.
// Such an audit is void, and is repeated.
func (d *dashboard) Audit() []string {
	const dimmed = `document.documentElement.classList.contains('stale')`
	for attempt := 1; ; attempt++ {
		d.Eval(`(() => {
			window.wasDimmed = `+dimmed+`
			new MutationObserver(() => { window.wasDimmed ||= `+dimmed+` }).observe(document.documentElement, { attributes: true })
		})()`, nil)
		findings, void := d.Page.Audit(), false
		d.Eval("window.wasDimmed", &void)
		if len(findings) == 0 || !void || attempt == maxVoid {
			return findings
		}
		d.Until("!" + dimmed)
	}
}

// TestDashboard uses the dashboard as an operator would. It looks around, adds a node, drains it, and sees a node and
// the gateway fail. After each step, the page must have no errors, no policy violations, no requests to other hosts and
// no findings of axe-core.
func TestDashboard(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	d := openDashboard(t, browser.Open(t), startDev(t))
	require.True(t, strings.HasPrefix(d.dev.text.String(), d.dev.addr+" "), "the address of the page comes first")
	newNode := d.addNode(t)
	for _, step := range []struct {
		name string
		run  func(t *testing.T)
	}{
		{"views", d.testViews},
		{"lookup", d.testLookup},
		{"keys", d.testKeys},
		{"join", func(t *testing.T) { d.testJoin(t, newNode) }},
		{"drain", d.testDrain},
		{"failed node", d.testFailedNode},
		{"restarted gateway", d.testRestartedGateway},
	} {
		if !t.Run(step.name, func(t *testing.T) {
			step.run(t)
			require.Empty(t, d.faults())
			require.Empty(t, d.Audit())
		}) {
			return // each step needs the state that the one before left
		}
	}
}

func (d *dashboard) testViews(t *testing.T) {
	d.UntilText("#story", "1,024 partitions on 3 nodes")
	d.UntilText("#live", "live")
	d.UntilText("#panel", "n3")
	d.Click("Activity")
	d.UntilText("#panel", "Operations")
	for _, dark := range []bool{true, false} {
		d.Dark(dark)
		require.Empty(t, d.Audit())
	}
	d.Keys("1")
	d.UntilText("#panel", "Fullest node")
	d.Dark(true)
	require.Empty(t, d.Audit())
	d.Dark(false)
}

func (d *dashboard) testLookup(t *testing.T) {
	const key = "users/42"
	var location api.Location
	require.NoError(t, d.rest.JSON(t.Context(), api.LocatePath, rest.KeyQuery([]byte(key)), &location))
	d.Keys("/")
	d.Keys(key)
	d.UntilText("#answer", "Partition "+strconv.Itoa(int(location.Partition.ID)))
	require.Contains(t, d.Text("#answer"), location.Partition.Primary.Node+" primary")
	d.Keys(browser.Escape)
	d.UntilText("#answer", "Braces keep keys together")
}

func (d *dashboard) testKeys(t *testing.T) {
	const markup = "<b>bold</b>"
	for i := range 60 {
		d.dev.ok(t, "put", fmt.Sprintf("list/%02d", i), markup)
	}
	d.dev.ok(t, "put", "--key-base64", "AP8", "not text")
	d.Click("Keys")
	d.UntilText("#panel", "base64 AP8")
	require.Empty(t, d.Audit())
	d.testFolders(t)
	d.Focus("#prefix")
	d.Keys("list")
	d.UntilText("#panel", "list/49")
	require.NotContains(t, d.Text("#panel"), "list/50")
	d.Click("Show more than 50 keys")
	d.UntilText("#panel", "list/59")
	d.testMoreKeysAfterTyping(t)
	d.Click("list/07")
	d.UntilText("#panel", markup)
	d.UntilText("#answer", "primary")
	require.Empty(t, d.Audit())
	d.testLiveKeys(t)
	d.testChangeValue(t)
	d.testCollection(t)
	d.testSimilarKeys(t)
	d.testManageKey(t)
	d.testUnchangedParts(t)
	d.testPagesOfElements(t)
	d.testNamesAndDrafts(t)
	d.Keys(browser.Escape)
	d.Click("Nodes")
	d.UntilText("#panel", "Fullest node")
}

// testLiveKeys changes the open key and adds another. The page follows, and so does an EventSource.
func (d *dashboard) testLiveKeys(t *testing.T) {
	d.Eval(`window.source = new EventSource('v1/watch?key=list/07&values=true&initial=true'),
		source.addEventListener('put', e => { window.watched = JSON.parse(e.data).value })`, nil)
	d.dev.ok(t, "put", "list/07", "changed elsewhere")
	d.UntilText("#panel", "changed elsewhere")
	d.dev.ok(t, "put", "list/07b", "new")
	d.UntilText("#panel", "list/07b")
	d.Until("window.watched === 'changed elsewhere'")
	d.Eval("source.close()", nil)
}

// testChangeValue changes the open value of list/07, and then one that another client has changed meanwhile.
func (d *dashboard) testChangeValue(t *testing.T) {
	d.dev.ok(t, "put", "--ttl", "1h", "--content-type", "text/x-note", "list/08", "kept")
	d.Click("list/08")
	d.UntilText("#panel", "kept")
	d.Click("Change")
	d.Until("document.activeElement.id === 'draft'")
	d.Keys("/1 ") // no shortcuts of the page
	require.Empty(t, d.Audit())
	d.Click("Save")
	d.UntilText("#panel", "version")
	d.Until("!document.querySelector('#draft')")
	attributes := d.dev.ok(t, "get", "-o", "json", "list/08")
	require.Contains(t, attributes, "text/x-note")
	require.Contains(t, attributes, "ttl_seconds")
	value := d.dev.ok(t, "get", "list/08")
	require.Contains(t, value, "/1 ")
	require.Contains(t, value, "kept")

	d.Click("Change")
	d.dev.ok(t, "put", "list/08", "other")
	d.Click("Save")
	d.UntilText("#panel", "the key has changed since you opened it")
	require.Empty(t, d.Audit())
	require.Equal(t, "other", strings.TrimSpace(d.dev.ok(t, "get", "list/08")))
	d.Click("Cancel")
}

// testCollection opens a Redis hash that expires on another day. An edit of its stored form would break it.
func (d *dashboard) testCollection(t *testing.T) {
	d.dev.ok(t, "put", "--ttl", "30d", "--content-type", "application/vnd.kring.hash", "list/09", "*2\r\n$1\r\na\r\n$1\r\nb\r\n")
	d.Click("list/09")
	d.UntilText("#panel", "Change it with a Redis client")
	require.Regexp(t, `expires at \d+ \w+ \d{4} `, d.Text("#panel"))
	require.Equal(t, "0\ta\tb", strings.TrimSpace(d.Text(".elements tbody")))
	require.NotContains(t, d.Text(".keys tr.more > td > .actions"), "Change")
}

// testSimilarKeys opens a key whose neighbours have names like it. Its value must stand below it alone, and keep its line ends
// when it is changed.
func (d *dashboard) testSimilarKeys(t *testing.T) {
	d.dev.ok(t, "put", "near/7", "one\r\ntwo")
	d.dev.ok(t, "put", "near/7/value", "other")
	d.dev.ok(t, "put", "near/8", "mixed\r\nline\nends")
	d.Focus("#prefix")
	d.Eval("document.activeElement.select()", nil)
	d.Keys("near/")
	d.UntilText("#panel", "near/8")
	rows := func() (shown []string) {
		d.Eval("[...document.querySelectorAll('#panel tbody tr')].map(r => r.innerText.trim().split(/\\s/)[0])", &shown)
		return shown
	}
	d.Click("near/7")
	d.UntilText("#panel", "two")
	require.Equal(t, []string{"near/7", "version", "near/7/value", "near/8"}, rows())
	d.Click("Change")
	d.Until("document.activeElement.id === 'draft'")
	d.Keys("zero ")
	d.Click("Save")
	d.Until("!document.querySelector('#draft')")
	changed := d.dev.ok(t, "get", "near/7")
	require.Contains(t, changed, "zero ")
	require.Contains(t, changed, "\r\n")
	d.Click("near/7")
	d.Until("document.querySelectorAll('#panel tbody tr').length === 3")
	require.Equal(t, []string{"near/7", "near/7/value", "near/8"}, rows())
	d.Click("near/8")
	d.UntilText("#panel", "different line ends")
}

// joinCommand returns the command for a new node that the page shows outside kring dev.
func joinCommand(page *browser.Page) (command string) {
	page.Eval(`import('/dashboard/join.js').then(({ command, freeName }) => command(freeName()).flat().join(' '))`, &command)
	return command
}

// testJoin runs the page's command, unchanged, in a shell.
func (d *dashboard) testJoin(t *testing.T, run func(command string)) {
	command := joinCommand(d.Page)
	require.Contains(t, command, " --data ./kring-n4 ", "the same command finds the data again")
	run(command)
	await.Until(t, "the page has the numbers of the cluster after the join", func() bool {
		all, err := d.rest.Operations(t.Context())
		require.NoError(t, err)
		if len(all.Operations) != 1 || all.Operations[0].State != "done" {
			return false
		}
		members, err := d.rest.Members(t.Context())
		require.NoError(t, err)
		var want, shown []string
		for i := range members.Nodes {
			want = append(want, members.Nodes[i].Node+" "+strconv.Itoa(members.Nodes[i].Copies))
		}
		d.Eval(`[...document.querySelectorAll('tbody tr')].map(r => r.querySelector('.name').innerText + ' ' + r.querySelector('.share').innerText.trim())`, &shown)
		return len(want) == 4 && slices.Equal(want, shown)
	})
}

// addNode returns a function that runs a command in a shell until the end of the test.
func (d *dashboard) addNode(t *testing.T) func(command string) {
	return func(command string) {
		shell := exec.Command("sh", "-c", command)
		shell.Dir, shell.Env = t.TempDir(), append(d.dev.env, "TMPDIR="+t.TempDir())
		shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		var output bytes.Buffer
		shell.Stdout, shell.Stderr = &output, &output
		require.NoError(t, shell.Start())
		t.Cleanup(func() {
			if err := syscall.Kill(-shell.Process.Pid, syscall.SIGKILL); err != nil {
				t.Error(err)
			}
			_ = shell.Wait() // it was killed
			if t.Failed() {
				t.Logf("%s\nprinted:\n%s", command, output.String())
			}
		})
	}
}

// confirm clicks the button of a form until the form closes. On a busy machine, the last dry run may run out of time.
// The page then starts nothing, and the viewer confirms again.
func (d *dashboard) confirm(t *testing.T, name string) {
	t.Helper()
	for open, try := true, 1; open; try++ {
		require.LessOrEqual(t, try, 3, d.Text(".form"))
		d.Click(name)
		d.Eval("new Promise(requestAnimationFrame)", nil) // the page has disabled the button
		d.Until("!document.querySelector('.form .main:disabled')")
		d.Eval("document.querySelector('.form') !== null", &open)
	}
}

// faults returns the page's faults, except the 503 of a dry run and the 504 of a start, which the page repeats.
func (d *dashboard) faults() []string {
	return slices.DeleteFunc(d.Faults(), func(fault string) bool {
		return strings.Contains(fault, "status of 503") && strings.HasSuffix(fault, "dry_run=true") ||
			strings.Contains(fault, "status of 504") && strings.HasSuffix(fault, "/v1/operations")
	})
}

func (d *dashboard) testDrain(t *testing.T) {
	slow := api.Limits{Transfers: 1, TransfersPerNode: 1} // so that the drain lasts longer than the clicks
	_, err := d.rest.SetLimits(t.Context(), slow)
	require.NoError(t, err)
	d.Click("n4")
	d.Click("Drain…")
	d.UntilText("#panel", "will move")
	require.Empty(t, d.Audit())
	d.confirm(t, "Drain n4")
	for _, step := range []struct{ click, state string }{
		{"Pause drain of n4", "paused"}, {"Resume drain of n4", "running"}, {"Undo drain of n4", "canceled"},
	} {
		d.Click(step.click)
		await.Until(t, "the drain is "+step.state, func() bool {
			all, err := d.rest.Operations(t.Context())
			require.NoError(t, err)
			require.Equal(t, "drain", all.Operations[0].Kind)
			return all.Operations[0].State == step.state
		})
	}
	_, err = d.rest.SetLimits(t.Context(), api.Limits{})
	require.NoError(t, err)
	d.Click("Activity")
	d.UntilText("#panel", "undone")
	d.Click("Nodes")
}

// shownWithin is how soon the page must show a failed node. On a busy machine, one of shownTries attempts must succeed.
const (
	shownWithin = 3 * time.Second
	shownTries  = 4
)

func (d *dashboard) testFailedNode(t *testing.T) {
	for try := 1; ; try++ {
		began := time.Now()
		d.dev.ok(t, "dev", local.ActionKill, "n2")
		d.UntilText("#story", "n2 is down")
		took := time.Since(began)
		require.Empty(t, d.Audit())
		d.dev.ok(t, "dev", local.ActionStart, "n2")
		d.Until("!document.querySelector('#story').innerText.includes('n2')")
		t.Logf("shown after %s", took)
		if took < shownWithin {
			return
		}
		require.Less(t, try, shownTries, "the page shows the failure too late")
	}
}

func (d *dashboard) testRestartedGateway(t *testing.T) {
	d.dev.ok(t, "dev", local.ActionKill, "g1")
	d.UntilText("#story", "This gateway does not answer")
	d.UntilText("#live", "as of ")
	require.Empty(t, d.Audit())
	d.dev.ok(t, "dev", local.ActionStart, "g1")
	d.UntilText("#live", "live")
	for _, fault := range d.Faults() {
		require.Contains(t, fault, "net::ERR_", "only the lost connection is reported")
	}
}
