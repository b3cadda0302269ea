package archive

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/ringpb"
)

// ErrNotAdmin is the error of SettingsClient.Tokens for a caller who is no administrator.
var ErrNotAdmin = errors.New("only an administrator may read and restore the tokens")

// SettingsClient reads and changes what the coordinators know.
type SettingsClient interface {
	Settings(ctx context.Context) (api.Settings, api.Limits, error)
	SetLimits(ctx context.Context, limits api.Limits) error
	DefaultTTLs(ctx context.Context) ([]api.DefaultTTL, error)
	SetDefaultTTL(ctx context.Context, rule api.DefaultTTL) error
	// Tokens returns the tokens with their hashes; nil: none was ever made, and everyone may do everything.
	Tokens(ctx context.Context) (*kringv1.AccessList, error)
	PutToken(ctx context.Context, token *kringv1.Token) error
}

// SavedSettings is all state of a cluster, besides its keys, that a restore or a promotion uses. Manifests and segments
// store it in the same form. Each part but Closed may be unknown, as when no coordinator has answered.
type SavedSettings struct {
	Cluster api.Settings `json:"cluster"` // zero: neither it nor Limits is known
	Limits  api.Limits   `json:"limits"`
	Access  []byte       `json:"access,omitempty"` // an encoded AccessList
	Open    bool         `json:"open,omitempty"`   // the cluster had no tokens

	DefaultTTLs []api.DefaultTTL `json:"default_ttls,omitzero"` // nil: not known
	// Closed lists the ranges that unfinished restores had closed to clients, in the form of package restoring. The
	// moment has only a part of their keys.
	Closed []byte `json:"closed,omitempty"`

	Tokens []*kringv1.Token `json:"-"` // decoded from Access
	Moment time.Time        `json:"-"` // of the backup or the segment that was read
}

// HasTokens reports whether the tokens are known. s may be nil.
func (s *SavedSettings) HasTokens() bool { return s != nil && (len(s.Access) > 0 || s.Open) }

// HasLimits reports whether Cluster and Limits are known. s may be nil.
func (s *SavedSettings) HasLimits() bool { return s != nil && s.Cluster != api.Settings{} }

// ClosedRanges returns Closed. s may be nil.
func (s *SavedSettings) ClosedRanges() string {
	if s == nil {
		return ""
	}
	return string(s.Closed)
}

// TokenList returns the tokens for a standby; nil: they are not known. s may be nil.
func (s *SavedSettings) TokenList() *kringv1.AccessList {
	if !s.HasTokens() {
		return nil
	}
	return &kringv1.AccessList{Tokens: s.Tokens, SourceUnixMillis: s.Moment.UnixMilli()}
}

// Then returns the settings of a later moment, and takes their unknown parts from s. Both may be nil.
func (s *SavedSettings) Then(later *SavedSettings) *SavedSettings {
	if s == nil || later == nil {
		return cmp.Or(later, s)
	}
	next := *later
	if !later.HasLimits() {
		next.Cluster, next.Limits = s.Cluster, s.Limits
	}
	if !later.HasTokens() {
		next.Access, next.Open, next.Tokens = s.Access, s.Open, s.Tokens
	}
	if later.DefaultTTLs == nil {
		next.DefaultTTLs = s.DefaultTTLs
	}
	return &next
}

// At returns the settings with the parts that a cut has. s may be nil.
func (s *SavedSettings) At(cut *kringv1.BackupPositions) *SavedSettings {
	own := &SavedSettings{Closed: cut.GetRestoring()}
	if cut.Revision != nil { // a gateway of 0.14.0 reports no default TTLs
		own.DefaultTTLs = api.DefaultTTLsOf(ringpb.ToDefaultTTLs(cut.GetDefaultTtls())).Rules
	}
	return s.Then(own)
}

// DecodeSettings decodes the settings of a moment from their JSON. name is that of their file.
func DecodeSettings(name string, b []byte, moment time.Time) (*SavedSettings, error) {
	s := &SavedSettings{Moment: moment}
	if err := json.Unmarshal(b, s); err != nil {
		return nil, Damagef(name, "its settings: %v", err)
	}
	return s, s.decodeTokens(name)
}

func (s *SavedSettings) decodeTokens(name string) error {
	list := new(kringv1.AccessList)
	if err := proto.Unmarshal(s.Access, list); err != nil {
		return Damagef(name, "its tokens: %v", err)
	}
	s.Tokens = list.GetTokens()
	return nil
}

// ReadSettings returns the settings of a backup; nil: it has none.
func (m *Manifest) ReadSettings(keys crypt.SecretKeys) (*SavedSettings, error) {
	if m.Settings == nil {
		return nil, nil
	}
	name := ManifestName(m.Moment)
	b, err := m.Unpacker(keys)(name, m.Settings)
	if err != nil {
		return nil, err
	}
	return DecodeSettings(name, b, m.Moment)
}

// ReadSettings returns the settings of a segment; nil: they have not changed.
func (s *Segment) ReadSettings(unpack Unpacker, moment time.Time) (*SavedSettings, error) {
	stored := cmp.Or(s.Settings, s.Tokens)
	if stored == nil {
		return nil, nil
	}
	b, err := unpack(s.Name, *stored)
	if err != nil {
		return nil, err
	}
	if s.Settings != nil {
		return DecodeSettings(s.Name, b, moment)
	}
	tokens := &SavedSettings{Access: b, Open: len(b) == 0, Moment: moment} // up to 0.14.0, segments had only these
	return tokens, tokens.decodeTokens(s.Name)
}

// WithoutPrefixesOf returns the rules for whose prefixes others has none.
func WithoutPrefixesOf(rules, others []api.DefaultTTL) []api.DefaultTTL {
	return slices.DeleteFunc(slices.Clone(rules), func(rule api.DefaultTTL) bool {
		return slices.ContainsFunc(others, func(other api.DefaultTTL) bool {
			return other.Prefix == rule.Prefix && other.PrefixBase64 == rule.PrefixBase64
		})
	})
}

// QuotePrefix returns the prefix of a rule for a message.
func QuotePrefix(rule api.DefaultTTL) string {
	if rule.PrefixBase64 != "" {
		return rule.PrefixBase64 + " (base64)"
	}
	return strconv.Quote(rule.Prefix)
}
