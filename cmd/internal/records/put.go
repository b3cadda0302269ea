package records

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/jsontext"
)

// Put is a key of another database, as the cluster shall store it.
type Put struct {
	Key, Value          []byte
	ContentType         string
	MetaName, MetaValue string    // one pair of metadata, if there is a name
	Expires             time.Time // zero: never, also below a prefix with a default TTL
}

// Record returns the record that stores the key.
func (p *Put) Record() Record {
	text := make([]byte, 0, len(p.Key)+len(p.Value)+len(p.ContentType)+80)
	text = AppendValue(append(AppendKey(append(text, '{'), p.Key), ','), p.Value)
	if p.ContentType != "" {
		text = jsontext.AppendString(append(text, `,"content_type":`...), p.ContentType)
	}
	if p.MetaName != "" {
		text = jsontext.AppendString(append(text, `,"meta":{`...), p.MetaName)
		text = append(jsontext.AppendString(append(text, ':'), p.MetaValue), '}')
	}
	if p.Expires.IsZero() {
		text = append(text, `,"ttl":"`+api.NoTTL...)
	} else {
		text = p.Expires.UTC().AppendFormat(append(text, `,"expires":"`...), time.RFC3339Nano)
	}
	return Record{Text: append(text, "\"}\n"...), KeyHash: hashKey(p.Key)}
}

// Location names a record in a message: by its line, or else by its key.
func (r *Record) Location() string {
	var line api.BatchLine
	if r.Line > 0 || json.Unmarshal(r.Text, &line) != nil {
		return fmt.Sprintf("line %d", r.Line)
	}
	if line.KeyBase64 != "" {
		return "the key with the base64 form " + displayText(line.KeyBase64)
	}
	return KeyName(line.Key)
}
