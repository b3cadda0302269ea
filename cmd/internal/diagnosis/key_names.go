package diagnosis

import (
	"encoding/json"
	"regexp"
	"strconv"

	"github.com/kringdb/kring/internal/redact"
)

// keyAttributes are the attributes of log lines that hold a key, a part of one, or a Redis channel.
const keyAttributes = `(?:key|prefix|channel)`

var (
	// textAttribute and jsonAttribute also match other strings, so that no match begins inside one.
	textAttribute = regexp.MustCompile(`( ` + keyAttributes + `=)(?:` + redact.Quoted + `|\S+)|` + redact.Quoted)
	jsonAttribute = regexp.MustCompile(`("` + keyAttributes + `":)` + redact.Quoted + `|` + redact.Quoted)
	quotedString  = regexp.MustCompile(redact.Quoted)
)

// logWithoutKeyNames returns log lines of either format without the names of keys.
func logWithoutKeyNames(log []byte) []byte {
	for _, attribute := range []*regexp.Regexp{textAttribute, jsonAttribute} {
		log = attribute.ReplaceAllFunc(log, func(match []byte) []byte {
			if name := attribute.FindSubmatch(match)[1]; name != nil {
				return strconv.AppendQuote([]byte(string(name)), redact.Hidden)
			}
			return match
		})
	}
	return withoutKeyNames(log)
}

// withoutKeyNames removes the names of keys from the messages in text, which are strings of JSON or Go.
func withoutKeyNames(text []byte) []byte {
	return quotedString.ReplaceAllFunc(text, func(quoted []byte) []byte {
		message, err := strconv.Unquote(string(quoted))
		if err != nil && json.Unmarshal(quoted, &message) != nil {
			return quoted
		}
		cleaned := redact.KeyNames(message)
		if cleaned == message {
			return quoted
		}
		encoded, _ := json.Marshal(cleaned) //nolint:errchkjson // every string can be encoded
		return encoded
	})
}
