package e2e

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/browser"
)

// TestPictures takes pictures of the dashboard in the states that an operator sees, for a review and for the README.
// Run `make pictures` on an otherwise idle machine.
func TestPictures(t *testing.T) {
	directory := os.Getenv("KRING_E2E_PICTURES")
	if directory == "" {
		t.Skip("set KRING_E2E_PICTURES to the directory for them")
	}
	require.NoError(t, os.MkdirAll(directory, 0o755)) //nolint:gosec // all users may read the pictures
	d := &dashboard{Page: browser.Open(t), dev: startDev(t, "--nodes", "4")}
	var err error
	d.rest, err = rest.New([]string{d.dev.addr})
	require.NoError(t, err)
	defer d.rest.Close()
	d.dev.ok(t, "bench", "load", "--keys", "20000", "--value-size", "4096")
	// The low rate makes the moves last for all pictures.
	_, err = d.rest.SetLimits(t.Context(), api.Limits{NodeBytesPerSecond: 4 << 20})
	require.NoError(t, err)
	d.Go(d.dev.addr)

	d.UntilText("#story", "partitions on 4 nodes")
	d.pictures(directory, "idle")
	d.Click("Add a node")
	d.UntilText("#panel", "Waiting for n5")
	command := d.Text("#command")
	d.pictures(directory, "add")
	d.addNode(t)(command)
	d.UntilText("#panel", "n5 has joined")
	d.Click("Close")
	d.Until(moved(25))
	d.pictures(directory, "join")
	d.Until("!(" + moved(0) + ")")
	d.Click("n5")
	d.Click("Drain…")
	d.UntilText("#panel", "will move")
	d.pictures(directory, "plan")
	// The nodes still have most of the data that they gave to n5, so the drain would end within a second.
	_, err = d.rest.SetLimits(t.Context(), api.Limits{Transfers: 2, TransfersPerNode: 1})
	require.NoError(t, err)
	d.Click("Drain n5")
	d.Until(moved(25))
	d.pictures(directory, "drain")
	d.dev.ok(t, "dev", local.OrderKill, "n2")
	d.UntilText("#story", "n2 is down")
	d.pictures(directory, "down")
}

// moved returns an expression that is true in the page while an operation is in progress and that percentage of its
// copies has moved.
func moved(percent int) string {
	return `(p => p && 100 * parseInt(p[1].replaceAll(',', '')) >= ` + strconv.Itoa(percent) + ` * parseInt(p[2].replaceAll(',', '')))(
		document.querySelector('#panel').innerText.match(/([\d,]+) of ([\d,]+) copies/))`
}

// pictures takes pictures of the page in a desktop window, light and dark, and in a phone window. The change of colours
// comes last: after a resize alone, a headless Chromium can leave parts of the old picture.
func (d *dashboard) pictures(directory, name string) {
	d.Picture(filepath.Join(directory, name+".png"))
	d.Resize(390, 844)
	d.Picture(filepath.Join(directory, name+"-phone.png"))
	d.Resize(1440, 900)
	d.Dark(true)
	d.Picture(filepath.Join(directory, name+"-dark.png"))
	d.Dark(false)
}
