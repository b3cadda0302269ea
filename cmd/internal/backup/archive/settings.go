package archive

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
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

// SavedSettings is what a backup has beside the keys.
type SavedSettings struct {
	Cluster api.Settings `json:"cluster"`
	Limits  api.Limits   `json:"limits"`
	Access  []byte       `json:"access,omitempty"` // an encoded AccessList
	Open    bool         `json:"open,omitempty"`   // the cluster had no tokens

	DefaultTTLs []api.DefaultTTL `json:"default_ttls,omitzero"` // nil: an older release took the backup

	Tokens []*kringv1.Token `json:"-"` // decoded from Access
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
	s, list := new(SavedSettings), new(kringv1.AccessList)
	if err := json.Unmarshal(b, s); err != nil {
		return nil, Damagef(name, "its settings: %v", err)
	}
	if err := proto.Unmarshal(s.Access, list); err != nil {
		return nil, Damagef(name, "its tokens: %v", err)
	}
	s.Tokens = list.GetTokens()
	return s, nil
}

// SavedTokens returns the tokens of a backup for a standby; nil: it has none.
func (m *Manifest) SavedTokens(keys crypt.SecretKeys) (*kringv1.AccessList, error) {
	s, err := m.ReadSettings(keys)
	if s == nil || !m.HasTokens && !s.Open {
		return nil, err
	}
	return &kringv1.AccessList{Tokens: s.Tokens, SourceUnixMillis: m.Moment.UnixMilli()}, nil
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
