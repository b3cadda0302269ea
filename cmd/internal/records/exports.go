package records

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
)

// This file has what the exports of etcd and Consul share. Each is one JSON text of any size, so it is read key by key.

var (
	etcdStart   = regexp.MustCompile(`^\{\s*("(count|more)"\s*:\s*"?\w+"?\s*,\s*)*("header"\s*:\s*\{\s*"(cluster_id|member_id|revision|raft_term)"|"kvs"\s*:\s*\[)`)
	consulStart = regexp.MustCompile(`(?i)^\[\s*(\]\s*$|\{\s*("(key|value)"\s*:\s*(null|"(\\.|[^"\\])*")\s*,\s*)*"(flags|(lock|create|modify)index)"\s*:)`)
	consulNames = regexp.MustCompile(`^\[\s*"(\\.|[^"\\])*"\s*[,\]]`)
)

// exportFormat returns the format of an export that begins with first, or "". A pipe may have delivered only a few bytes, so it
// waits for the end of the first object. No record of JSON can be stored before that anyway.
func exportFormat(from *bufio.Reader, first []byte) (string, error) {
	for (first[0] == '{' || isList(first)) && !bytes.Contains(first, []byte("}")) && from.Buffered() < buffered {
		_, err := from.Peek(from.Buffered() + 1)
		if err != nil && !errors.Is(err, io.EOF) {
			return "", err
		}
		start, _ := from.Peek(from.Buffered()) // never fails
		first = bytes.TrimSpace(start)
		if err != nil {
			break
		}
	}
	switch {
	case etcdStart.Match(first):
		return Etcd, nil
	case consulStart.Match(first):
		return Consul, nil
	}
	return "", nil
}

// exportFields are fields of the keys in an export. A line with one of them has its key or its value in base64.
var exportFields = map[string]string{
	"create_revision": "etcd", "mod_revision": "etcd", "lease": "etcd",
	"flags": "Consul", "Flags": "Consul", "LockIndex": "Consul", "CreateIndex": "Consul",
}

// export reads the JSON of an export.
type export struct {
	*Options
	of       string // the program that has written it
	maxValue int
	decoder  *json.Decoder
	window   io.LimitedReader // what the decoder may read for one key
}

// maxExportedBytes bounds the text of one key. etcd and Consul allow far less than the largest value of Kring.
const maxExportedBytes = 2 * maxLineBytes

func (f *File) openExport(from io.Reader, o *Options, format string) (err error) {
	e := &export{Options: o, of: "etcd", window: io.LimitedReader{R: from, N: maxExportedBytes}}
	e.decoder = json.NewDecoder(&e.window)
	e.decoder.DisallowUnknownFields() // they could have data
	f.Export, f.next = true, untilFound((&etcdExport{export: e}).step)
	if format == Consul {
		e.of, f.next = "Consul", untilFound((&consulExport{export: e}).step)
	}
	f.About = append(f.About, "format: export of "+e.of)
	e.maxValue, err = o.MaxValue()
	return err
}

// invalid explains an error of the decoder.
func (e *export) invalid(err error) error {
	switch {
	case err == nil:
		return nil
	case e.window.N <= 0:
		err = fmt.Errorf("a key with its value has over %d bytes", maxExportedBytes)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("it ends early")
	}
	return fmt.Errorf("the file is no complete export of %s (at byte %d, %w): export the keys again, and do not change the file",
		e.of, e.decoder.InputOffset(), err)
}

func (e *export) decode(into any) error {
	e.window.N = maxExportedBytes
	return e.invalid(e.decoder.Decode(into))
}

// expect reads a bracket or a brace.
func (e *export) expect(delimiter json.Delim) error {
	token, err := e.decoder.Token()
	if err == nil && token != delimiter {
		err = fmt.Errorf("%v is missing", delimiter)
	}
	return e.invalid(err)
}

// begin reads the beginning of the next JSON text, and returns io.EOF if there is none. A file may hold several exports.
func (e *export) begin(delimiter json.Delim) error {
	token, err := e.decoder.Token()
	switch {
	case errors.Is(err, io.EOF) && e.window.N > 0:
		return io.EOF
	case err == nil && token != delimiter:
		err = fmt.Errorf("%v is missing", delimiter)
	}
	return e.invalid(err)
}

// record returns the record of a key, or reports that it is left out. temporary says why the key needs no copy, if so.
func (e *export) record(p *Put, temporary string) (r Record, found bool, err error) {
	name := string(p.Key)
	p.Key = append([]byte(e.Prefix), p.Key...)
	why := cmp.Or(temporary, CheckKey("", string(p.Key)))
	if why == "" && len(p.Value) > e.maxValue {
		why = TooLarge("the value", len(p.Value), e.maxValue)
	}
	if why != "" {
		omission := Omission{What: KeyName(name), Why: why}
		if temporary != "" {
			omission.Cause = Temporary
		}
		return Record{}, false, e.Omit(omission)
	}
	return p.Record(), true, nil
}

// untilFound returns the function that takes steps until one has found a record.
func untilFound(step func() (Record, bool, error)) func() (Record, error) {
	return func() (Record, error) {
		for {
			if r, found, err := step(); found || err != nil {
				return r, err
			}
		}
	}
}
