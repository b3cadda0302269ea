package api

import (
	"fmt"

	"github.com/kringdb/kring/internal/wording"
)

// Utilization is the present load of a node or gateway in percent of what it could serve, for each resource. A figure
// is nil if it is not known. A gateway has only the CPU.
type Utilization struct {
	CPUPercent   *uint32 `json:"cpu_percent,omitempty"`
	DiskPercent  *uint32 `json:"disk_percent,omitempty"`  // of the device's time
	SpacePercent *uint32 `json:"space_percent,omitempty"` // at 100, the disk is low
}

// Cells returns the CPU, the disk time and the space as every table shows them. u may be nil.
func (u *Utilization) Cells() (cpu, disk, space string) {
	if u == nil {
		u = &Utilization{}
	}
	text := func(percent *uint32) string {
		if percent == nil {
			return "?"
		}
		return fmt.Sprintf("%d%%", *percent)
	}
	return text(u.CPUPercent), text(u.DiskPercent), text(u.SpacePercent)
}

// Capacity says how much room the cluster has.
type Capacity struct {
	Summary string      `json:"summary"`           // the other fields as a sentence: see Capacity.Text
	Busiest *Bottleneck `json:"busiest,omitempty"` // of the nodes; nil: no figure is known
	// AfterLoss is the highest load after the loss of LostNode. It is nil if that is not known, or if the cluster
	// cannot spare a node.
	AfterLoss *Bottleneck `json:"after_loss,omitempty"`
	LostNode  string      `json:"lost_node,omitempty"`
	// NodesToAdd is set if the status warns of that loss, and more nodes would help.
	NodesToAdd   int `json:"nodes_to_add,omitempty"`
	UnknownNodes int `json:"unknown_nodes"` // nodes that run, and whose load is not known
	// Gateway is the busiest gateway. It is nil if no load is known, or if each gateway shares its CPU with a member
	// that needs more of it.
	Gateway *Bottleneck `json:"gateway,omitempty"`
}

// Bottleneck is the scarcest resource of a node or gateway.
type Bottleneck struct {
	Node     string `json:"node"`
	Resource string `json:"resource"` // cpu, disk or space
	Percent  uint32 `json:"percent"`
	// SharedWith is the number of other members that use this resource, and count in Percent.
	SharedWith int `json:"shared_with,omitempty"`
	// Waiting means that Percent is the time in which the member waits for cores that other programs take.
	Waiting bool `json:"waiting,omitempty"`
}

func (b *Bottleneck) text() string {
	names := map[string]string{"cpu": "CPU", "disk": "disk time", "space": "disk space"}
	return fmt.Sprintf("%d%% of its %s", b.Percent, names[b.Resource])
}

// presentText returns the clause for a member's present load.
func (b *Bottleneck) presentText() string {
	text := b.Node + " needs " + b.text()
	switch {
	case b.Waiting:
		return text + " (it waits for cores that other programs take)"
	case b.SharedWith > 0:
		return text + " (shared with " + wording.Plural(b.SharedWith, "other member") + ")"
	}
	return text
}

// minGatewayPercent is the load from which a gateway can be the scarcest resource. An idle one needs a few percent.
const minGatewayPercent = 10

// Text returns the sentence that every view shows. c may be nil.
func (c *Capacity) Text() string {
	if c == nil || c.Busiest == nil {
		return "not known"
	}
	text := c.Busiest.presentText()
	// Members that share a CPU have the same figure, and a gateway is reported only if it needs the most of it.
	if g := c.Gateway; g != nil && g.Percent >= max(c.Busiest.Percent, minGatewayPercent) {
		advice := "to grow, add gateways first"
		if g.Waiting || g.SharedWith > 0 {
			advice = "to grow, give it cores of its own"
		}
		text = fmt.Sprintf("gateway %s: %s; %s", g.presentText(), advice, text)
	}
	if c.AfterLoss != nil {
		text += fmt.Sprintf("; without %s, %s would need %s", c.LostNode, c.AfterLoss.Node, c.AfterLoss.text())
	}
	if c.UnknownNodes > 0 {
		text += fmt.Sprintf("; the load of %s is not known", wording.Plural(c.UnknownNodes, "node"))
	}
	return text
}

// Preview is the answer to a dry run: the plan, and the load that it leads to.
type Preview struct {
	Plan
	Utilization []UtilizationChange `json:"utilization,omitempty"` // has the order of Plan.Nodes
	// Overload says why the operation is refused unless it is forced. It is also among the verdict's warnings.
	Overload string `json:"overload,omitempty"`
}

// UtilizationChange is the utilization of one node now, and an estimate of it after a plan. nil: not known.
type UtilizationChange struct {
	Node   string       `json:"node"`
	Before *Utilization `json:"before,omitempty"`
	After  *Utilization `json:"after,omitempty"`
}
