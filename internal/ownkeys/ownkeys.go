// Package ownkeys names the keys that gateways store for their own work. They are no data of users.
package ownkeys

// Redis's port keeps the numbered databases, which are data of users, below ".redis/" too. Their names begin with a
// digit. So the gateways' own keys are those from RangeStart up to, and not including, RangeEnd.
const (
	RangeStart = ".redis/:"
	RangeEnd   = ".redis0"
)

// MessagesPrefix is the prefix of the keys that carry Redis's messages, and that count subscribers. They describe running
// gateways, and a write of one delivers a message. So a restore leaves them out.
const MessagesPrefix = ".redis/{pubsub}/"

// CursorsPrefix is the prefix of the keys at which Redis's SCANs continue.
const CursorsPrefix = ".redis/cursors/"

// PagesPrefix and AnchorsPrefix are the prefixes of the keys that hold large collections; see package tree. They are
// data of users, but only together with the key of their collection.
const (
	PagesPrefix   = ".redis/pages/"
	AnchorsPrefix = ".redis/trees/"
)

// StandbyPrefix is the prefix of the keys in which a standby records what it has. It lies below PagesPrefix, so that
// listings, watches and restores of all releases leave these keys out. The name of a tree begins with a brace, so they
// are no pages.
const StandbyPrefix = PagesPrefix + "standby/"
