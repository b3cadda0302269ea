package web

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// advancingJoin is a scene in which n3 joins, with a progress that the test sets.
type advancingJoin struct {
	scene
	moved atomic.Uint32
}

func (j *advancingJoin) ListOperations(
	context.Context, *kringv1.ListOperationsRequest,
) (*kringv1.ListOperationsResponse, error) {
	op := j.operations[0]
	progress := &kringv1.OperationProgress{Operation: op, CopiesLeft: op.GetCopiesTotal() - j.moved.Load()}
	return &kringv1.ListOperationsResponse{Operations: []*kringv1.OperationProgress{progress}}, nil
}

// openJoin opens the page when the leader has counted 41 moved copies. The gateway's partition map has all 1,024.
// In the page, ringTexts are the texts of the ring's last picture.
func openJoin(t *testing.T) (*advancingJoin, *browser.Page) {
	j, p := &advancingJoin{scene: scene{size: 3, what: "join"}}, browser.Open(t)
	j.moved.Store(41)
	h := j.start(t, func(c *settings) { c.Control, c.Client.(*twin).Info.Nodes[2].Copies = j, 41 })
	p.Navigate("http://" + h.address)
	p.UntilText("#change", "% of the data · 41 of 1,024 copies")
	p.Eval(`(pen => {
		const { clearRect, fillText } = pen
		pen.clearRect = (...area) => { window.ringTexts = []; clearRect.apply(pen, area) }
		pen.fillText = (text, ...place) => { ringTexts.push(text); fillText.call(pen, text, ...place) }
		dispatchEvent(new HashChangeEvent('hashchange'))
	})(document.querySelector('#ring').getContext('2d'))`, nil)
	p.Until(`window.ringTexts?.includes('41 of 1,024 copies')`)
	return j, p
}

func TestRingChangesTogetherWithTheCard(t *testing.T) {
	slowtest.Mark(t)
	j, p := openJoin(t)
	p.Eval(`(card => new MutationObserver(() => {
		if (card.textContent.includes('64 of 1,024')) window.textsBesideCard ??= [...ringTexts]
	}).observe(card, { subtree: true, childList: true, characterData: true }))(document.querySelector('#change'))`, nil)
	j.moved.Store(64)
	p.Until(`window.textsBesideCard`)
	var texts []string
	p.Eval(`textsBesideCard`, &texts)
	require.Contains(t, texts, "64 of 1,024 copies")
	require.Empty(t, p.Faults())
}

func TestCopiesOfANodeAreAsOldAsTheProgress(t *testing.T) {
	slowtest.Mark(t)
	_, p := openJoin(t)
	var texts []string
	p.Eval(`ringTexts`, &texts)
	require.Contains(t, texts, "41", "the disc of n3")
	require.Regexp(t, `n3\s+\d+\s+41\s`, p.Text(".nodes tbody"))
}
