package e2e

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// TestPictures takes pictures of the demonstration for a review, and makes the README's animation. Run `make pictures` on an
// otherwise idle machine.
func TestPictures(t *testing.T) {
	slowtest.Mark(t)
	directory := os.Getenv("KRING_E2E_PICTURES")
	if directory == "" {
		t.Skip("set KRING_E2E_PICTURES to the directory for them")
	}
	require.NoError(t, os.MkdirAll(directory, 0o755)) //nolint:gosec // all users may read the pictures
	d := openDashboard(t, browser.Open(t), startDev(t, "--demo"))
	d.awaitTraffic()
	if os.Getenv("KRING_E2E_FILM") != "" {
		d.film(filepath.Join(directory, "demo.gif"))
		return
	}
	d.pictures(directory, "idle")
	d.Click("Add a node")
	d.Until(moved(25))
	d.pictures(directory, "join")
	d.UntilText("#plot", "n4 has its share")
	d.Click("Kill n2")
	d.UntilText("#story", "n2 is down. Every key")
	d.pictures(directory, "down")
	d.Click("Kill n3")
	d.UntilText("#story", "cannot serve")
	d.pictures(directory, "stopped")
	d.Click("Start n2")
	d.Click("Start n3")
	d.UntilText("#status", "healthy")
	d.Click("Make keys hot")
	d.UntilText("#marks", "hot partitions")
	d.pictures(directory, "hot")
	d.UntilText("#plot", "rebalancing")
	d.pictures(directory, "spread")
	d.Click("Cool the keys")
	d.Click("Plan to remove n1")
	d.UntilText("#panel", "will move")
	d.pictures(directory, "plan")
	d.confirm(t, "Remove n1")
	d.Until(moved(25))
	d.pictures(directory, "remove")
}

// The README is about 900 pixels wide, so the animation has the narrowest window with two columns.
const filmWidth, filmHeight = 1100, 720

// film records a join, a kill and a return. A frame stands for two seconds, and is shown for half a second.
func (d *dashboard) film(path string) {
	d.Resize(filmWidth, filmHeight)
	d.Eval(`document.styleSheets[0].insertRule('p:has(#command) { display: none }')`, nil) // it has a temporary path
	film := d.Film()
	frames := func(least int, until string) {
		for done := false; !done || least > 0; least-- {
			d.Eval(`new Promise(go => setTimeout(go, 2000))`, nil)
			d.Eval(`document.querySelector('main').textContent.includes(`+strconv.Quote(until)+`)`, &done)
			film.Frame(50)
		}
	}
	click := func(name string) {
		d.Click(name)
		d.Eval(`scrollTo(0, 0), document.querySelectorAll('tbody tr').forEach(row => row.dispatchEvent(new PointerEvent('pointerleave')))`, nil)
	}
	for range 13 { // the chart covers three minutes, and should not begin with the loading of the sample data
		d.Eval(`new Promise(go => setTimeout(go, 15000))`, nil)
	}
	film.Frame(150)
	click("Add a node")
	frames(1, "n4 has its share")
	frames(2, "")
	click("Kill n2")
	frames(5, "n2 is down")
	click("Start n2")
	frames(4, "partitions on 4 nodes")
	film.Frame(400)
	film.Save(path)
}

// moved returns an expression that is true in the page while an operation is in progress and that percentage of its
// copies has moved.
func moved(percent int) string {
	return `(p => p && 100 * parseInt(p[1].replaceAll(',', '')) >= ` + strconv.Itoa(percent) + ` * parseInt(p[2].replaceAll(',', '')))(
		document.querySelector('#change').innerText.match(/([\d,]+) of ([\d,]+) copies/))`
}

// pictures takes pictures of the page in a desktop window, light and dark, and in a phone window. The change of colours
// comes last: after a resize alone, a headless Chromium can leave parts of the old picture.
func (d *dashboard) pictures(directory, name string) {
	d.Screenshot(filepath.Join(directory, name+".png"))
	d.Resize(390, 1700) // two screens
	d.Screenshot(filepath.Join(directory, name+"-phone.png"))
	d.Resize(1440, 900)
	d.Dark(true)
	d.Screenshot(filepath.Join(directory, name+"-dark.png"))
	d.Dark(false)
}
