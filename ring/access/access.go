// Package access decides what a caller may do. A token has rights by prefixes of keys, or is that of an administrator.
// Gateways, nodes and coordinators use the same list, which the coordinators keep.
//
// This package is not part of Kring's public Go API: any release may change it.
package access

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/time/rate"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// Anonymous is the name of the token that applies to requests without one.
const Anonymous = "anonymous"

// MaxTokens and MaxNameBytes bound the list.
const (
	MaxTokens    = 4096
	MaxPrefixes  = 64
	MaxNameBytes = 64
)

// The form of a secret: kring_, 43 characters for 32 random bytes, and 6 for their checksum. So programs that search
// for secrets find it, and a typing error is noticed without a request.
const (
	secretPrefix = "kring_"
	secretBytes  = 32
)

var encoding = base64.RawURLEncoding.Strict()

// NewSecret returns a new secret and its hash.
func NewSecret() (secret string, hash []byte, err error) {
	random := make([]byte, secretBytes)
	if _, err := rand.Read(random); err != nil {
		return "", nil, err
	}
	secret = secretPrefix + encoding.EncodeToString(random) + checksum(random)
	hash, err = HashOf(secret)
	return secret, hash, err
}

func checksum(random []byte) string {
	sum := crc32.ChecksumIEEE(random)
	return encoding.EncodeToString([]byte{byte(sum >> 24), byte(sum >> 16), byte(sum >> 8), byte(sum)})
}

// ResemblesSecret reports whether text is meant to be a token, even if it has a typing error.
func ResemblesSecret(text string) bool { return strings.HasPrefix(text, secretPrefix) }

// HashOf returns the hash of a secret. It returns an error if the secret has a typing error.
func HashOf(secret string) ([]byte, error) {
	text, ok := strings.CutPrefix(secret, secretPrefix)
	length := encoding.EncodedLen(secretBytes)
	if !ok || len(text) != length+6 {
		return nil, errors.New("this is no token: one begins with kring_ and has 55 characters")
	}
	random, err := encoding.DecodeString(text[:length])
	if err != nil || checksum(random) != text[length:] {
		return nil, errors.New("the token has a typing error")
	}
	hash := sha256.Sum256([]byte(secret))
	return hash[:], nil
}

// Holder is the caller of a request with its rights. A nil Holder may do everything.
type Holder struct {
	token     *kringv1.Token
	expiresAt time.Time
	limiter   *rate.Limiter // nil: none
}

// List holds the tokens of a cluster.
type List struct {
	message   *kringv1.AccessList // never modified; nil: there is none
	clusterID string              // ID of the cluster; empty: not known
	version   uint64              // 0: no token was ever made, and everyone may do everything
	holders   map[string]*Holder  // indexed by hash
	anonymous *Holder
}

// NewList returns the list that the coordinators sent. Limits of tokens that stay continue from before.
func NewList(m *kringv1.AccessList, before *List) *List {
	l := &List{message: m, version: m.GetVersion(), holders: make(map[string]*Holder, len(m.GetTokens()))}
	for _, t := range m.GetTokens() {
		h := &Holder{token: t}
		if ms := t.GetExpiresUnixMillis(); ms != 0 {
			h.expiresAt = time.UnixMilli(ms)
		}
		if n := int(t.GetRequestsPerSecond()); n > 0 {
			h.limiter = rate.NewLimiter(rate.Limit(n), n)
			if before != nil {
				if old := before.holders[string(t.GetHash())]; old != nil && old.limiter != nil && old.limiter.Limit() == h.limiter.Limit() {
					h.limiter = old.limiter
				}
			}
		}
		if t.GetName() == Anonymous {
			l.anonymous = h
		} else {
			l.holders[string(t.GetHash())] = h
		}
	}
	return l
}

// Learn replaces the list in p with that of an answer to a heartbeat. An answer without a list confirms the present one.
func Learn(p *atomic.Pointer[List], answer *kringv1.HeartbeatResponse) {
	if m := answer.GetAccess(); m != nil || !p.Load().Of(answer.GetClusterId()) {
		next := NewList(m, p.Load())
		next.clusterID = answer.GetClusterId()
		p.Store(next)
	}
}

// Of reports whether l may be the list of the cluster with this ID. Two clusters on one network may have the same name.
func (l *List) Of(cluster string) bool {
	return l != nil && (l.clusterID == "" || cluster == "" || l.clusterID == cluster)
}

// Known returns the list in the form in which nodes store and report it; nil for a nil List. It must not be modified.
func (l *List) Known() *kringv1.KnownAccess {
	if l == nil {
		return nil
	}
	return &kringv1.KnownAccess{List: l.message}
}

// Newest returns the one with the highest version; nil if there is none.
func Newest(known ...*kringv1.KnownAccess) (newest *kringv1.KnownAccess) {
	for _, k := range known {
		if k != nil && (newest == nil || k.GetList().GetVersion() > newest.GetList().GetVersion()) {
			newest = k
		}
	}
	return newest
}

// Version returns the version of the list; 0 if there is none.
func (l *List) Version() uint64 {
	if l == nil {
		return 0
	}
	return l.version
}

// Find returns the holder of a secret. Without a secret, it returns the rights of anonymous callers.
func (l *List) Find(secret string, now time.Time) (*Holder, error) {
	if l == nil || l.version == 0 {
		return nil, nil
	}
	if secret == "" {
		if l.anonymous == nil {
			return nil, kverr.New(kverr.Unauthenticated, "a token is needed: send it as 'Authorization: Bearer TOKEN' or as the password, or set KRING_TOKEN")
		}
		return l.anonymous, nil
	}
	hash, err := HashOf(secret)
	if err != nil {
		return nil, kverr.New(kverr.Unauthenticated, err.Error())
	}
	h := l.holders[string(hash)]
	if h == nil {
		return nil, kverr.New(kverr.Unauthenticated, "the token is not known: it may have been revoked")
	}
	return h.checkExpiry(now)
}

func (h *Holder) checkExpiry(now time.Time) (*Holder, error) {
	if h == nil || h.expiresAt.IsZero() || now.Before(h.expiresAt) {
		return h, nil
	}
	return nil, kverr.Newf(kverr.Unauthenticated, "the token %s expired on %s", h.Name(), h.expiresAt.UTC().Format(time.DateTime))
}

// Finder finds the holder of one secret again and again, and computes its hash only if the list has changed. It may be
// used concurrently.
type Finder struct {
	Secret     string
	lastLookup atomic.Pointer[cachedLookup]
}

type cachedLookup struct {
	list   *List
	holder *Holder
}

// Find is List.Find.
func (f *Finder) Find(l *List, now time.Time) (*Holder, error) {
	if last := f.lastLookup.Load(); last != nil && last.list == l {
		return last.holder.checkExpiry(now)
	}
	h, err := l.Find(f.Secret, now)
	if err == nil {
		f.lastLookup.Store(&cachedLookup{l, h})
	}
	return h, err
}

// NameOf returns the name of the token with this secret, for logs.
func (l *List) NameOf(secret string) string {
	h, err := l.Find(secret, time.Time{})
	if err != nil {
		return "unknown"
	}
	return h.Name()
}

// Name returns the name of the token.
func (h *Holder) Name() string {
	if h == nil {
		return Anonymous
	}
	return h.token.GetName()
}

// Take counts one request against the token's limit.
func (h *Holder) Take() error {
	if h == nil || h.limiter == nil || h.limiter.Allow() {
		return nil
	}
	return kverr.Retry(kverr.RateLimited, time.Second, fmt.Sprintf("the token %s allows %d requests a second here", h.Name(), h.token.GetRequestsPerSecond()))
}

// Refund undoes one Take.
func (h *Holder) Refund() {
	if h != nil && h.limiter != nil {
		h.limiter.AllowN(time.Now(), -1)
	}
}

// Admin returns an error unless h is an administrator.
func (h *Holder) Admin() error {
	if h == nil || h.token.GetAdmin() {
		return nil
	}
	return kverr.Newf(kverr.Forbidden, "the token %s is not that of an administrator", h.Name())
}

// ReadOnly reports whether h may write no key at all.
func (h *Holder) ReadOnly() bool {
	return h != nil && !h.token.GetAdmin() && len(h.token.GetWrite()) == 0
}

// Read returns an error unless h may read key.
func (h *Holder) Read(key []byte) error {
	if h == nil || h.token.GetAdmin() || hasAnyPrefix(h.token.GetRead(), key) || hasAnyPrefix(h.token.GetWrite(), key) {
		return nil
	}
	return kverr.Newf(kverr.Forbidden, "the token %s may not read this key", h.Name())
}

// ReadSome returns an error unless h may read at least one key with this prefix.
func (h *Holder) ReadSome(prefix []byte) error {
	below := func(p []byte) bool { return bytes.HasPrefix(p, prefix) }
	if h.Read(prefix) == nil || slices.ContainsFunc(h.token.GetRead(), below) || slices.ContainsFunc(h.token.GetWrite(), below) {
		return nil
	}
	return kverr.Newf(kverr.Forbidden, "the token %s may read none of these keys", h.Name())
}

// Readable returns the prefixes of the keys that begin with prefix and that h may read. Each of them begins with prefix. The
// result is empty if h may read none.
func (h *Holder) Readable(prefix []byte) (prefixes [][]byte) {
	if h.Read(prefix) == nil {
		return [][]byte{prefix}
	}
	for _, p := range slices.Concat(h.token.GetRead(), h.token.GetWrite()) {
		if bytes.HasPrefix(p, prefix) {
			prefixes = append(prefixes, p)
		}
	}
	return prefixes
}

// Write returns an error unless h may write key.
func (h *Holder) Write(key []byte) error {
	if h == nil || h.token.GetAdmin() || hasAnyPrefix(h.token.GetWrite(), key) {
		return nil
	}
	return kverr.Newf(kverr.Forbidden, "the token %s may not write this key", h.Name())
}

func hasAnyPrefix(prefixes [][]byte, key []byte) bool {
	for _, p := range prefixes {
		if bytes.HasPrefix(key, p) {
			return true
		}
	}
	return false
}

// List returns an error unless h may read every key with this prefix from start up to end. An empty end means no end. A
// listing is refused, and never shortened to what h may read.
func (h *Holder) List(prefix, start, end []byte) error {
	if h == nil || h.token.GetAdmin() {
		return nil
	}
	if bytes.Compare(start, prefix) < 0 {
		start = prefix
	}
	if last := prefixEnd(prefix); last != nil && (len(end) == 0 || bytes.Compare(last, end) < 0) {
		end = last
	}
	for _, prefixes := range [][][]byte{h.token.GetRead(), h.token.GetWrite()} {
		for _, p := range prefixes {
			last := prefixEnd(p)
			if bytes.Compare(start, p) >= 0 && (last == nil || len(end) > 0 && bytes.Compare(end, last) <= 0) {
				return nil
			}
		}
	}
	return kverr.Newf(kverr.Forbidden, "the token %s may not read all keys of this range: name a prefix that it may read", h.Name())
}

// prefixEnd returns the first key after all keys with this prefix; nil: there is none.
func prefixEnd(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	for i := len(end) - 1; i >= 0; i-- {
		end[i]++
		if end[i] != 0 {
			return end[:i+1]
		}
	}
	return nil
}

// CheckName returns an error unless name can be that of a token. Names stand in paths, logs and terminals.
func CheckName(name string) error {
	other := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_.@+:,=~", r) || r == utf8.RuneError
	}
	if name == "" || len(name) > MaxNameBytes || strings.ContainsFunc(name, other) {
		return kverr.Newf(kverr.BadRequest, "a token's name has 1 to %d bytes of letters, digits and - _ . @ + : , = ~", MaxNameBytes)
	}
	return nil
}

// CheckNameIsFree returns an error if storing t would invalidate the secret of a token in list.
func CheckNameIsFree(list *kringv1.AccessList, t *kringv1.Token) error {
	for _, old := range list.GetTokens() {
		if old.GetName() == t.GetName() && !bytes.Equal(old.GetHash(), t.GetHash()) {
			return kverr.Newf(kverr.Conflict, "the token %s exists, and may be in use: choose another name, "+
				"or invalidate its secret with --replace (over REST, replace=true)", t.GetName())
		}
	}
	return nil
}

// Prefixes returns the prefixes of a right, which is "read" or "write". It refuses an empty prefix, which would stand
// for all keys, because that usually comes from a variable that is not set.
func Prefixes(right string, given []string, all bool) (prefixes [][]byte, err error) {
	if all {
		prefixes = [][]byte{{}}
	}
	for _, p := range given {
		if p == "" {
			return nil, kverr.Newf(kverr.BadRequest, "a prefix to %s is empty: give the beginning of the keys, "+
				"or allow all keys with --%[1]s-all (over REST, %[1]s_all)", right)
		}
		prefixes = append(prefixes, []byte(p))
	}
	return prefixes, nil
}

// IsIneffective reports whether a list has tokens, although requests without one may do everything.
func IsIneffective(list *kringv1.AccessList) bool {
	return len(list.GetTokens()) > 1 && slices.ContainsFunc(list.GetTokens(), func(t *kringv1.Token) bool {
		return t.GetName() == Anonymous && t.GetAdmin()
	})
}

// Check returns an error unless a token can be stored.
func Check(t *kringv1.Token) error {
	bad := func(format string, args ...any) error { return kverr.Newf(kverr.BadRequest, format, args...) }
	switch {
	case CheckName(t.GetName()) != nil:
		return CheckName(t.GetName())
	case (t.GetName() == Anonymous) != (len(t.GetHash()) == 0):
		return bad("the token %s has a hash of %d bytes", t.GetName(), len(t.GetHash()))
	case len(t.GetHash()) != 0 && len(t.GetHash()) != sha256.Size:
		return bad("a hash of %d bytes instead of %d", len(t.GetHash()), sha256.Size)
	case len(t.GetRead())+len(t.GetWrite()) > MaxPrefixes:
		return bad("a token has at most %d prefixes", MaxPrefixes)
	case !t.GetAdmin() && len(t.GetRead())+len(t.GetWrite()) == 0:
		return bad("the token may do nothing: give it --read PREFIX, --write PREFIX or --admin")
	}
	for _, p := range append(t.GetRead(), t.GetWrite()...) {
		if len(p) > 4096 {
			return bad("a prefix of %d bytes: at most 4096", len(p))
		}
	}
	return nil
}
