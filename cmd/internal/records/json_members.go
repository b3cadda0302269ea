package records

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
)

var errNoObject = errors.New("it is not one object")

// memberReader splits JSON objects into their members, without a copy.
type memberReader struct {
	decoder jsontext.Decoder
	input   bytes.Buffer
}

// forEach calls take with the quoted name and the text of each member, until take returns an error. It refuses
// text that is not one object, or that has bytes or escapes that are no characters.
func (m *memberReader) forEach(text []byte, take func(name, value []byte) error) error {
	m.input = *bytes.NewBuffer(text)
	d := &m.decoder
	d.Reset(&m.input, jsontext.AllowDuplicateNames(true))
	if begin, err := d.ReadToken(); err != nil || begin.Kind() != jsontext.KindBeginObject {
		return errNoObject
	}
	for d.PeekKind() != jsontext.KindEndObject {
		name, err := d.ReadValue()
		if err != nil {
			return err
		}
		value, err := d.ReadValue()
		if err != nil {
			return err
		}
		if err := take(name, value); err != nil {
			return err
		}
	}
	if _, err := d.ReadToken(); err != nil || d.InputOffset() < int64(len(text)) {
		return errNoObject
	}
	return nil
}
