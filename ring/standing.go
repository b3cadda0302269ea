package ring

// Standing says how fit a node is for work. Every choice among nodes prefers a lower standing, and takes a higher one if
// no better node exists. Member.Standing computes it from all conditions that the partition map has.
//
//	standing   conditions                       writes wait for it  receives copies         its copies
//	fit        none                             yes                 yes                     stay
//	reluctant  wrong clock, damage, low disk    yes                 as far as it has room   move while its disk is low
//	aside      sidelined                        only if needed      if no other node can    move after --out-after
//	draining   an operator drains it            yes                 no                      move
//	full       its disk is full                 only if needed      no                      are re-replicated
//	away       it stops, or may be down         yes                 no                      stay
//	failed     it is down                       no                  no                      are re-replicated after --out-after
type Standing uint8

// The standings, the best first. Only the leading coordinator knows that a node is away.
const (
	StandingFit Standing = iota
	StandingReluctant
	StandingAside
	StandingDraining
	StandingFull
	StandingAway
	StandingFailed
)

func (s Standing) String() string {
	names := [...]string{"fit", "reluctant", "aside", "draining", "full", "away", "failed"}
	if int(s) < len(names) {
		return names[s]
	}
	return "unknown"
}

// Standing returns the worst standing that applies to m.
func (m *Member) Standing() Standing {
	switch {
	case m.State == MemberDown:
		return StandingFailed
	case m.Full:
		return StandingFull
	case m.State == MemberDraining:
		return StandingDraining
	case m.Sidelined:
		return StandingAside
	case m.Reluctant:
		return StandingReluctant
	}
	return StandingFit
}

// Aside reports whether primaries keep m out of their in-sync sets where they can. Its copies then follow the log as joiners.
func (m *Member) Aside() bool { return m.Sidelined || m.Full }

// StandsBy reports whether r, a joiner, is a sidelined copy: it stays out of the in-sync set only because its node is slow, and
// enters it when another replica fails. A sidelined copy counts as a copy. A joiner on a full disk does not, because it may
// have to drop entries.
func (t *Table) StandsBy(r Replica) bool {
	m := t.Member(r.Node)
	return m != nil && m.Store == r.Store && m.Sidelined && m.Standing() < StandingFull
}

// HasCopy reports whether r is in sync in p, or a sidelined copy.
func (t *Table) HasCopy(p *Partition, r Replica) bool {
	return p.IsInSync(r) || p.IsJoining(r) && t.StandsBy(r)
}

// Copies returns the in-sync replicas of p, and then its sidelined copies. The caller must not modify the result.
func (t *Table) Copies(p *Partition) []Replica {
	copies := p.InSync[:len(p.InSync):len(p.InSync)]
	for _, r := range p.Joining {
		if t.StandsBy(r) {
			copies = append(copies, r)
		}
	}
	return copies
}

// PrimaryRank orders the replicas that could be a primary: the lowest rank should be. The standing decides first, and then the
// zone, which is a Member.Zone.
func (s Settings) PrimaryRank(standing Standing, zone string) int {
	return int(standing)*(MaxPrimaryZones+1) + s.PrimaryZones.Index(zone)
}
