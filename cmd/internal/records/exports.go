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
	for (first[0] == '{' || isList(first)) && !bytes.Contains(first, []byte("}")) && from.Buffered() < bufferBytes {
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

// exportReader reads the JSON of an export.
type exportReader struct {
	*Options
	sourceName    string // the program that has written it
	maxValueBytes int
	decoder       *json.Decoder
	limitedInput  io.LimitedReader // what the decoder may read for one key
}

// maxExportedBytes bounds the text of one key. etcd and Consul allow far less than the largest value of Kring.
const maxExportedBytes = 2 * maxLineBytes

func (f *File) openExport(from io.Reader, o *Options, format string) (err error) {
	e := &exportReader{Options: o, sourceName: "etcd", limitedInput: io.LimitedReader{R: from, N: maxExportedBytes}}
	e.decoder = json.NewDecoder(&e.limitedInput)
	e.decoder.DisallowUnknownFields() // they could have data
	f.IsExport, f.next = true, nextRecordFunc((&etcdExport{exportReader: e}).step)
	if format == Consul {
		e.sourceName, f.next = "Consul", nextRecordFunc((&consulExport{exportReader: e}).step)
	}
	f.Description = append(f.Description, "format: export of "+e.sourceName)
	e.maxValueBytes, err = o.MaxValue()
	return err
}

// invalidError explains an error of the decoder.
func (e *exportReader) invalidError(err error) error {
	switch {
	case err == nil:
		return nil
	case e.limitedInput.N <= 0:
		err = fmt.Errorf("a key with its value has over %d bytes", maxExportedBytes)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("it ends early")
	}
	return fmt.Errorf("the file is no complete export of %s (at byte %d, %w): export the keys again, and do not change the file",
		e.sourceName, e.decoder.InputOffset(), err)
}

func (e *exportReader) decode(into any) error {
	e.limitedInput.N = maxExportedBytes
	return e.invalidError(e.decoder.Decode(into))
}

// expect reads a bracket or a brace.
func (e *exportReader) expect(delimiter json.Delim) error {
	token, err := e.decoder.Token()
	if err == nil && token != delimiter {
		err = fmt.Errorf("%v is missing", delimiter)
	}
	return e.invalidError(err)
}

// beginDocument reads the beginning of the next JSON text, and returns io.EOF if there is none. A file may hold several exports.
func (e *exportReader) beginDocument(delimiter json.Delim) error {
	token, err := e.decoder.Token()
	switch {
	case errors.Is(err, io.EOF) && e.limitedInput.N > 0:
		return io.EOF
	case err == nil && token != delimiter:
		err = fmt.Errorf("%v is missing", delimiter)
	}
	return e.invalidError(err)
}

// record returns the record of a key, or reports that it is left out. temporary says why the key needs no copy, if so.
func (e *exportReader) record(p *Put, temporary string) (r Record, found bool, err error) {
	name := string(p.Key)
	p.Key = append([]byte(e.Prefix), p.Key...)
	why := cmp.Or(temporary, CheckKey("", string(p.Key)))
	if why == "" && len(p.Value) > e.maxValueBytes {
		why = TooLargeReason("the value", len(p.Value), e.maxValueBytes)
	}
	if why != "" {
		omission := Omission{What: KeyName(name), Why: why}
		if temporary != "" {
			omission.Cause = Temporary
		}
		return Record{}, false, e.OnOmission(omission)
	}
	return p.Record(), true, nil
}

// nextRecordFunc returns the function that takes steps until one has found a record.
func nextRecordFunc(step func() (Record, bool, error)) func() (Record, error) {
	return func() (Record, error) {
		for {
			if r, found, err := step(); found || err != nil {
				return r, err
			}
		}
	}
}
