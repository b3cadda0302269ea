package api

import (
	"fmt"
	"strings"
)

// Summary describes the health of the cluster in one line.
func (c *Cluster) Summary() string {
	switch {
	case !c.CoordinatorsReachable:
		return "no coordinator answers: " + c.CoordinatorsError
	case c.Health == "unknown" && c.WaitingFor != "":
		return "unknown: no leading coordinator answers; waiting for " + c.WaitingFor
	case !c.Formed:
		if c.WaitingFor == "" {
			return "forming"
		}
		return "forming, waiting for " + c.WaitingFor
	}
	var parts []string
	add := func(n *int, what string) {
		if n != nil && *n > 0 {
			noun := "partitions"
			if *n == 1 {
				noun = "partition"
			}
			parts = append(parts, fmt.Sprintf("%d %s %s", *n, noun, what))
		}
	}
	add(c.Partitions.Offline, "offline")
	add(c.Partitions.Leaderless, "leaderless")
	add(c.Partitions.Blocked, "blocked")
	add(c.Partitions.UnderReplicated, "under-replicated")
	for _, zone := range c.LostZones {
		parts = append(parts, "zone "+zone+" down")
	}
	if down := c.Nodes.Total - c.Nodes.Up; down > 0 {
		parts = append(parts, fmt.Sprintf("%d of %d nodes down", down, c.Nodes.Total))
	}
	for _, n := range c.NodeProblems {
		if n.Kind == "suspect" || n.Kind == "leaving" {
			parts = append(parts, n.Node+" "+n.Kind)
		}
	}
	if n := c.Partitions.JoiningCopies; n != nil && *n > 0 {
		parts = append(parts, fmt.Sprintf("%d copies to catch up", *n))
	}
	if c.Coordinators != nil && c.Coordinators.Up < c.Coordinators.Total {
		parts = append(parts, fmt.Sprintf("%d of %d coordinators down", c.Coordinators.Total-c.Coordinators.Up, c.Coordinators.Total))
	}
	parts = append(parts, c.degradationReasons()...)
	if len(parts) == 0 {
		return c.Health
	}
	return c.Health + ": " + strings.Join(parts, ", ")
}

// degradationReasons returns the first concern that degrades the cluster, and the number of further ones. It omits coordinators
// that are down, which Summary counts.
func (c *Cluster) degradationReasons() []string {
	var reasons []string
	for i := range c.Concerns {
		if one := &c.Concerns[i]; one.Degrades && one.Kind != "coordinator_down" {
			reasons = append(reasons, one.Reason)
		}
	}
	if len(reasons) > 1 {
		return []string{reasons[0], fmt.Sprintf("and %d more", len(reasons)-1)}
	}
	return reasons
}
