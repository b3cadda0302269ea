package records

import (
	"fmt"
	"strconv"
)

// consulExport reads the output of consul kv export: a list of keys.
type consulExport struct {
	*export
	inList bool
	space  *[2]string // the partition and namespace of the first key
}

type consulKey struct {
	Key       string `json:"key"`
	Flags     uint64 `json:"flags"`
	Value     []byte `json:"value"`
	Namespace string `json:"namespace"`
	Partition string `json:"partition"`
}

// An export names no sessions. But Consul's clients mark the keys of locks and semaphores with these flags.
const (
	consulLock      = 0x2ddccbc058a50c18
	consulSemaphore = 0xe0f69a2baa414de0
)

// consulFlags is the name of the metadata that keeps flags other than 0.
const consulFlags = "consul-flags"

func (e *consulExport) step() (Record, bool, error) {
	switch {
	case !e.inList:
		e.inList = true
		return Record{}, false, e.begin('[')
	case e.decoder.More():
		return e.key()
	}
	e.inList = false
	return Record{}, false, e.expect(']')
}

func (e *consulExport) key() (Record, bool, error) {
	var k consulKey
	if err := e.decode(&k); err != nil {
		return Record{}, false, err
	}
	space := [2]string{k.Partition, k.Namespace}
	if e.space == nil {
		e.space = &space
	}
	if space != *e.space { // equal keys of two namespaces would replace each other
		return Record{}, false, fmt.Errorf("%s is in another namespace than the keys before it: export each namespace alone, "+
			"and import it with a --prefix of its own", KeyName(k.Key))
	}
	p, temporary := Put{Key: []byte(k.Key), Value: k.Value}, ""
	switch k.Flags {
	case 0:
	case consulLock, consulSemaphore:
		temporary = "it belongs to a lock"
	default:
		p.MetaName, p.MetaValue = consulFlags, strconv.FormatUint(k.Flags, 10)
	}
	return e.record(&p, temporary)
}
