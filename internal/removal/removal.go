// Package removal has the error with which the coordinators refuse a node that an operator has removed.
package removal

import (
	"strings"

	"github.com/kringdb/kring/proto/kverr"
)

// marker tells this refusal from the others of its code. Released coordinators send it too, so it must not change.
const marker = " was removed from the cluster"

// Refusal returns the error for a removed node.
func Refusal(node string) error {
	return kverr.Newf(kverr.WrongStore, "node %s%s, which refuses its data directory: disable its service; "+
		"to join as a new node, delete the data directory and start it again", node, marker)
}

// IsRefusal reports whether err contains a Refusal, also after it has crossed the network.
func IsRefusal(err error) bool {
	return kverr.CodeOf(err) == kverr.WrongStore && strings.Contains(kverr.As(err).Message, marker)
}
