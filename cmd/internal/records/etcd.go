package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
)

// etcdExport reads the output of etcdctl get -w json: objects whose member kvs lists the keys. Each object is a range, or one page of it.
type etcdExport struct {
	*exportReader
	inObject, inList     bool
	page, prevPage       etcdPage
	keys, nonEmptyValues int
}

// etcdPage describes one object.
type etcdPage struct {
	more        bool  // its range has further keys
	count       int64 // keys from its first one to the end of the range; 0: the object does not say it
	keys        int64
	first, last []byte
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
		err := e.beginDocument('{')
		if errors.Is(err, io.EOF) {
			return Record{}, false, e.checkComplete()
		}
		e.inObject, e.prevPage, e.page = true, e.page, etcdPage{}
		return Record{}, false, err
	case e.inList && e.decoder.More():
		return e.readKey()
	case e.inList:
		e.inList = false
		return Record{}, false, e.expect(']')
	case e.decoder.More():
		return Record{}, false, e.readMember()
	}
	e.inObject = false
	if err := e.expect('}'); err != nil {
		return Record{}, false, err
	}
	return Record{}, false, e.checkPage()
}

// checkPage fails if the counts show that keys are missing in the page, or before it.
func (e *etcdExport) checkPage() error {
	page, before := &e.page, &e.prevPage
	switch {
	case page.count > 0 && page.keys == 0:
		return errors.New("the export of etcd has only the number of keys: export again without --count-only")
	case page.count > 0 && !page.more && page.count != page.keys:
		return fmt.Errorf("the export of etcd counts %d keys in a range, and lists %d: export the keys again, and do not change the file",
			page.count, page.keys)
	case !before.more:
		return nil
	}
	order, remaining := bytes.Compare(page.first, before.last), page.count
	if order == 0 { // --from-key includes the last key of the page before
		remaining--
	}
	if order < 0 || before.count == 0 || remaining != before.count-before.keys {
		return fmt.Errorf("the export of etcd says that there are more keys after %s, and its next page does not continue there: "+
			"export again without --limit, or export all pages in their order, with the same --rev and the same end", KeyName(string(before.last)))
	}
	return nil
}

func (e *etcdExport) readMember() error {
	name, err := e.decoder.Token()
	if err != nil {
		return e.invalidError(err)
	}
	switch name {
	case "kvs":
		e.inList = true
		return e.expect('[')
	case "more":
		return e.decode(&e.page.more)
	case "count":
		var count json.Number
		if err := e.decode(&count); err != nil {
			return err
		}
		e.page.count, err = strconv.ParseInt(count.String(), 10, 64)
		if err == nil && e.page.count < 0 {
			err = errors.New("the count is negative")
		}
		return e.invalidError(err)
	case "header":
		return e.decode(new(json.RawMessage))
	}
	return e.invalidError(fmt.Errorf("the field %q is unknown", name))
}

func (e *etcdExport) readKey() (Record, bool, error) {
	var k etcdKey
	if err := e.decode(&k); err != nil {
		return Record{}, false, err
	}
	if len(k.Key) == 0 {
		return Record{}, false, e.invalidError(errors.New("a key lacks its name"))
	}
	if e.page.keys == 0 {
		e.page.first = k.Key
	}
	e.page.last = k.Key
	e.page.keys++
	e.keys++
	e.nonEmptyValues += min(len(k.Value), 1)
	temporary := ""
	if k.Lease != "" && k.Lease != "0" { // the export lacks the time of the lease, and a lock would never end
		temporary = "it has a lease"
	}
	return e.record(&Put{Key: k.Key, Value: k.Value}, temporary)
}

// checkComplete returns io.EOF, unless an option of etcdctl has left keys out.
func (e *etcdExport) checkComplete() error {
	switch {
	case e.page.more:
		return errors.New("the export of etcd says that there are more keys: export again without --limit")
	case e.keys > 0 && e.nonEmptyValues == 0:
		return errors.New("all values of the export are empty: if etcdctl had --keys-only, export again without it. " +
			`If they are empty in etcd, run: jq -c '.kvs[]? | select(.lease | not) | {key_base64: .key, value: ""}' FILE | kring import -`)
	}
	return io.EOF
}
