package records

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// consulExport reads a list of keys: the output of consul kv export, or the answer to GET /v1/kv/?recurse.
type consulExport struct {
	*exportReader
	inList    bool
	namespace *[2]string // the partition and namespace of the first key
}

// consulKey is a member of the list. The HTTP API capitalizes the names, and has further fields.
type consulKey struct {
	Key       json.RawMessage `json:"key"`
	Flags     uint64          `json:"flags"`
	Value     json.RawMessage `json:"value"` // an empty one may be null
	Namespace string          `json:"namespace"`
	Partition string          `json:"partition"`

	Session     string `json:"session"`
	LockIndex   uint64 `json:"lockindex"`
	CreateIndex uint64 `json:"createindex"`
	ModifyIndex uint64 `json:"modifyindex"`
}

// The output of consul kv export names no sessions. But Consul's clients mark the keys of locks and semaphores with these flags.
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
		return Record{}, false, e.beginDocument('[')
	case e.decoder.More():
		return e.readKey()
	}
	e.inList = false
	return Record{}, false, e.expect(']')
}

func (e *consulExport) readKey() (Record, bool, error) {
	var k consulKey
	if err := e.decode(&k); err != nil {
		return Record{}, false, err
	}
	if k.Key == nil || k.Value == nil {
		return Record{}, false, e.invalidError(errors.New("a key lacks its name or its value"))
	}
	var name string
	var value []byte
	if err := errors.Join(json.Unmarshal(k.Key, &name), json.Unmarshal(k.Value, &value)); err != nil {
		return Record{}, false, e.invalidError(err)
	}
	if !utf8.Valid(k.Key) {
		return Record{}, false, fmt.Errorf("%s is not in the expected encoding: save the file as UTF-8, or name its encoding with --encoding", KeyName(name))
	}
	space := [2]string{k.Partition, k.Namespace}
	if e.namespace == nil {
		e.namespace = &space
	}
	if space != *e.namespace { // equal keys of two namespaces would replace each other
		return Record{}, false, fmt.Errorf("%s is in another namespace than the keys before it: export each namespace alone, "+
			"and import it with a --prefix of its own", KeyName(name))
	}
	// Consul writes U+FFFD for a byte that is not UTF-8. Whether it uses an escape depends on its release of Go, so
	// such a name cannot be told from one that really has this character.
	if strings.ContainsRune(name, utf8.RuneError) {
		const why = "its name has U+FFFD, with which the export replaces bytes that are not UTF-8"
		return Record{}, false, e.OnOmission(Omission{What: KeyName(name), Why: why})
	}
	p, temporary := Put{Key: []byte(name), Value: value}, ""
	if k.Session != "" {
		temporary = "a session holds it"
	}
	switch k.Flags {
	case 0:
	case consulLock, consulSemaphore:
		temporary = "it belongs to a lock"
	default:
		p.MetaName, p.MetaValue = consulFlags, strconv.FormatUint(k.Flags, 10)
	}
	return e.record(&p, temporary)
}
