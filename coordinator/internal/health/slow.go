package health

import (
	"fmt"
	"time"

	"github.com/kringdb/kring/coordinator/internal/slow"
	"github.com/kringdb/kring/internal/wording"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

// addSlowNodes adds the nodes that are sidelined, and the slow ones that cannot be.
func (l *concernList) addSlowNodes(in *Input) {
	t, all := in.State.Table, in.State.Sidelining
	for _, s := range slow.ActiveSidelines(t, all).GetNodes() {
		remedy := fmt.Sprintf("repair or replace its host; it returns after %s without trouble", time.Duration(s.GetHoldMillis())*time.Millisecond)
		if s.GetCause() == slow.CauseOperator {
			remedy = "run: kring sideline " + wording.ShellWord(s.GetNodeId()) + " --end"
		}
		l.addDegradingIfHasCopies(in, ring.NodeID(s.GetNodeId()), concern.Sidelined, concern.Slow, remedy, "is sidelined: "+s.GetReason())
	}
	for i := range t.Members {
		m := &t.Members[i]
		reason, remedy := in.Slow[m.Node], "repair or replace its host; "
		switch {
		case reason == "" || m.Sidelined:
			continue
		case all.GetOff():
			remedy += "automatic sidelining is off, but you can run: kring sideline " +
				wording.ShellWord(string(m.Node))
		case !slow.CanSideline(t, m):
			remedy += "too many other nodes are sidelined"
		default:
			continue // it is about to be sidelined
		}
		l.add("node "+string(m.Node), concern.New(concern.Slow, remedy, "is slow: %s", reason))
	}
}
