package exporter

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/kringdb/kring/cmd/internal/records/spill"
	"github.com/kringdb/kring/cmd/internal/rest"
)

// keyIndex records the key and the length of each line of the listing. Neighbouring keys are similar, so an entry has
// only the text in which its key differs from the one before:
//
//	length of the line * 2 + whether it is final, shared bytes, length of the rest, the rest
type keyIndex struct {
	entries    spill.Buffer
	lost       error // why the entries could not be stored; only an export that cannot do without them fails
	lastMember []byte
	scratch    []byte
}

// add records a line. final is false for the parts of a collection before its last one.
func (x *keyIndex) add(line []byte, final bool) error {
	member, err := keyMember(line)
	if err != nil || x.lost != nil {
		return err
	}
	shared := 0
	for shared < min(len(member), len(x.lastMember)) && member[shared] == x.lastMember[shared] {
		shared++
	}
	entry := binary.AppendUvarint(x.scratch[:0], uint64(2*int64(len(line))+count(final)))
	entry = binary.AppendUvarint(binary.AppendUvarint(entry, uint64(shared)), uint64(len(member)-shared))
	x.scratch = append(entry, member[shared:]...)
	x.lastMember = append(x.lastMember[:shared], member[shared:]...)
	_, x.lost = x.entries.Write(x.scratch)
	return nil
}

func (x *keyIndex) close() error { return x.entries.Close() }

// listedLine describes a line of the listing.
type listedLine struct {
	key    []byte // valid until the next entry is read; nil: the listing has ended
	length int64
	final  bool
}

// reader returns a function that reads the next entry.
func (x *keyIndex) reader() func() (listedLine, error) {
	entries := bufio.NewReader(io.NewSectionReader(&x.entries, 0, x.entries.Len()))
	var member []byte
	return func() (listedLine, error) {
		size, err := binary.ReadUvarint(entries)
		if errors.Is(err, io.EOF) {
			return listedLine{}, nil
		}
		shared, sharedErr := binary.ReadUvarint(entries)
		restBytes, restErr := binary.ReadUvarint(entries)
		if err := errors.Join(err, sharedErr, restErr); err != nil {
			return listedLine{}, err
		}
		member = append(member[:shared], make([]byte, restBytes)...)
		if _, err := io.ReadFull(entries, member[shared:]); err != nil {
			return listedLine{}, err
		}
		key, err := decodeKeyMember(member)
		return listedLine{key: key, length: int64(size / 2), final: size%2 == 1}, err
	}
}

// lineReader is keyIndex.reader for a listing whose text is at hand.
func lineReader(listing io.Reader) func() (listedLine, error) {
	lines := bufio.NewReaderSize(listing, writeBufferBytes)
	return func() (listedLine, error) {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return listedLine{}, nil
		}
		if err != nil {
			return listedLine{}, err
		}
		member, err := keyMember(line)
		if err != nil {
			return listedLine{}, err
		}
		key, err := decodeKeyMember(member)
		return listedLine{key: key, length: int64(len(line)), final: !rest.IsNonFinalPart(line)}, err
	}
}

// A gateway begins each line with the key, in one of these forms.
const (
	textKeyStart   = `{"key":"`
	base64KeyStart = `{"key_base64":"`
)

// keyMember returns the beginning of a line, up to the quotation mark that ends its key.
func keyMember(line []byte) ([]byte, error) {
	i := len(line)
	if bytes.HasPrefix(line, []byte(textKeyStart)) {
		i = len(textKeyStart)
	} else if bytes.HasPrefix(line, []byte(base64KeyStart)) {
		i = len(base64KeyStart)
	}
	for ; i < len(line); i++ {
		switch line[i] {
		case '\\':
			i++
		case '"':
			return line[:i], nil
		}
	}
	return nil, fmt.Errorf("the answer has a line without a key, %.40q: check any proxy before the gateway", line)
}

// decodeKeyMember returns the key in a result of keyMember.
func decodeKeyMember(member []byte) ([]byte, error) {
	if encoded, found := bytes.CutPrefix(member, []byte(base64KeyStart)); found {
		return rest.FromBase64(string(encoded))
	}
	text := member[len(textKeyStart):]
	if bytes.IndexByte(text, '\\') < 0 {
		return text, nil
	}
	var key string
	err := json.Unmarshal([]byte(`"`+string(text)+`"`), &key)
	return []byte(key), err
}
