package records

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/kringdb/kring/ring"
)

// Omission is data of another database that an import does not store.
type Omission struct {
	What  string // such as: key "a"
	Why   string
	Cause OmissionCause
}

// OmissionCause is the kind of an omission.
type OmissionCause int

// The values of OmissionCause.
const (
	Unfit OmissionCause = iota // the data does not fit into the cluster
	// Temporary says that the key belongs to a lease or a lock of its database. Its owner creates it again, so leaving it out loses
	// nothing.
	Temporary
	Changing // the key has changed during each reading
)

// String returns one line.
func (o Omission) String() string { return o.What + ": " + o.Why }

// maxKeyNameBytes is the number of bytes of a key that a message shows.
const maxKeyNameBytes = 200

// KeyName names a key in a message.
func KeyName(key string) string {
	if len(key) > maxKeyNameBytes {
		return "key " + strconv.Quote(key[:maxKeyNameBytes]) + "…"
	}
	return "key " + strconv.Quote(key)
}

// ReservedPrefix begins the stored keys of Redis's port, besides those of database 0.
const ReservedPrefix = ".redis/"

// CheckKey returns why a key does not fit below a prefix that the cluster adds, or "".
func CheckKey(prefix, key string) string {
	switch {
	case prefix == "" && key == "":
		return "the key is empty"
	case len(prefix)+len(key) > ring.MaxKeyBytes:
		return fmt.Sprintf("the key has %d bytes, and Kring allows %d", len(key), ring.MaxKeyBytes-len(prefix))
	case prefix == "" && strings.HasPrefix(key, ReservedPrefix):
		return "keys that begin with " + ReservedPrefix + " are reserved"
	}
	return ""
}

// TooLargeReason returns why a value or an element does not fit.
func TooLargeReason(what string, size, most int) string {
	return fmt.Sprintf("%s has %d bytes, and the gateway allows %d (--max-value-bytes)", what, size, most)
}
