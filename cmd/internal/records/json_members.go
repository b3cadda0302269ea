package records

import (
	"bytes"
	"encoding/json"
	"errors"

	"github.com/kringdb/kring/internal/jsontext"
)

// forEachMember calls take with the name and the text of each member of an object, until take returns an error. text must be a
// valid JSON object.
func forEachMember(text []byte, take func(name, value []byte) error) error {
	for i := skipSpace(text, 1); text[i] != '}'; {
		end := endOfValue(text, i)
		name := text[i+1 : end-1]
		if bytes.IndexByte(name, '\\') >= 0 {
			decoded, err := decodeString(text[i:end])
			if err != nil {
				return err
			}
			name = decoded
		}
		i = skipSpace(text, skipSpace(text, end)+1) // the colon
		end = endOfValue(text, i)
		if err := take(name, text[i:end]); err != nil {
			return err
		}
		if i = skipSpace(text, end); text[i] == ',' {
			i = skipSpace(text, i+1)
		}
	}
	return nil
}

func skipSpace(text []byte, i int) int {
	for text[i] == ' ' || text[i] == '\t' || text[i] == '\r' || text[i] == '\n' {
		i++
	}
	return i
}

// endOfValue returns the end of the value that begins at i.
func endOfValue(text []byte, i int) int {
	depth := 0
	for {
		switch text[i] {
		case '"':
			for i++; text[i] != '"'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		case ',', ':', ' ', '\t', '\r', '\n':
		default: // the rest of a number, or of true, false or null
			for i+1 < len(text) && bytes.IndexByte([]byte(",]} \t\r\n"), text[i+1]) < 0 {
				i++
			}
		}
		i++
		if depth == 0 {
			return i
		}
	}
}

var errSurrogate = errors.New(`has half of a surrogate pair, such as \ud83d alone, which is no character`)

// decodeString returns the text of a JSON string. encoding/json replaces half of a surrogate pair, and here it is an error.
func decodeString(quoted []byte) ([]byte, error) {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1], nil
	}
	if bytes.Contains(quoted, []byte(`\u`)) && jsontext.HasLoneSurrogate(quoted) {
		return nil, errSurrogate
	}
	var text string
	err := json.Unmarshal(quoted, &text)
	return []byte(text), err
}
