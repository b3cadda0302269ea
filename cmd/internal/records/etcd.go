package records

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// etcdExport reads the output of etcdctl get -w json: an object whose member kvs lists the keys.
type etcdExport struct {
	*export
	inObject, inList bool
	more             bool // the newest object says that its range has further keys
	keys, values     int  // values counts those that are not empty
	counted          bool // the newest object says that its range has keys
}

// etcdKey is a member of kvs. etcd's HTTP gateway writes numbers as strings.
type etcdKey struct {
	Key            []byte      `json:"key"`
	Value          []byte      `json:"value"`
	Lease          json.Number `json:"lease"`
	Version        json.Number `json:"version"`
	CreateRevision json.Number `json:"create_revision"`
	ModRevision    json.Number `json:"mod_revision"`
}

func (e *etcdExport) step() (Record, bool, error) {
	switch {
	case !e.inObject:
		err := e.begin('{')
		if errors.Is(err, io.EOF) {
			return Record{}, false, e.end()
		}
		e.inObject, e.more = true, false
		return Record{}, false, err
	case e.inList && e.decoder.More():
		return e.key()
	case e.inList:
		e.inList = false
		return Record{}, false, e.expect(']')
	case e.decoder.More():
		return Record{}, false, e.member()
	}
	e.inObject = false
	return Record{}, false, e.expect('}')
}

func (e *etcdExport) member() error {
	name, err := e.decoder.Token()
	if err != nil {
		return e.invalid(err)
	}
	switch name {
	case "kvs":
		e.inList = true
		return e.expect('[')
	case "more":
		return e.decode(&e.more)
	case "count":
		var count json.Number
		err := e.decode(&count)
		e.counted = count != "" && count != "0"
		return err
	case "header":
		return e.decode(new(json.RawMessage))
	}
	return e.invalid(fmt.Errorf("the field %q is unknown", name))
}

func (e *etcdExport) key() (Record, bool, error) {
	var k etcdKey
	if err := e.decode(&k); err != nil {
		return Record{}, false, err
	}
	e.keys++
	e.values += min(len(k.Value), 1)
	temporary := ""
	if k.Lease != "" && k.Lease != "0" { // the export lacks the time of the lease, and a lock would never end
		temporary = "it has a lease"
	}
	return e.record(&Put{Key: k.Key, Value: k.Value}, temporary)
}

// end returns io.EOF, unless an option of etcdctl has left keys out.
func (e *etcdExport) end() error {
	switch {
	case e.more:
		return errors.New("the export of etcd says that there are more keys: export again without --limit")
	case e.counted && e.keys == 0:
		return errors.New("the export of etcd has only the number of keys: export again without --count-only")
	case e.keys > 0 && e.values == 0:
		e.Notice("all values of the export are empty: if etcdctl had --keys-only, export again without it")
	}
	return io.EOF
}
