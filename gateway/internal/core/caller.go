package core

import (
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/ring/access"
)

// Caller is a client with one secret, such as a connection or a stream. Each method uses the newest list of tokens, so
// the rights end when the token is revoked or expires. In the first seconds of a gateway, a method may wait for that list.
// A Caller is safe for concurrent use.
type Caller struct {
	core  *Core
	token access.Finder
}

// maxSecretBytes bounds what a Caller keeps of a secret.
const maxSecretBytes = 128

// Caller returns the caller with this secret. With an empty secret, the caller is anonymous.
func (c *Core) Caller(secret string) *Caller {
	if len(secret) > maxSecretBytes { // it is no token, but a cluster without tokens accepts it
		secret = strings.Clone(secret[:maxSecretBytes])
	}
	return &Caller{core: c, token: access.Finder{Secret: secret}}
}

// Rights returns the caller's rights at this moment. It returns nil and no error if the cluster has no tokens. A nil
// Holder may do everything.
func (c *Caller) Rights() (*access.Holder, error) {
	list, err := c.core.accessListFor(ForKeys)
	if err != nil || list.Version() == 0 {
		return nil, err
	}
	return c.token.Find(list, time.Now())
}

// CheckToken returns an error unless the caller's token is valid.
func (c *Caller) CheckToken() error {
	_, err := c.Rights()
	return err
}

// CheckRate counts one request against the token's rate. All callers with one token share that rate.
func (c *Caller) CheckRate() error {
	h, err := c.Rights()
	if err != nil {
		return err
	}
	return h.Take()
}

// RefundRate undoes CheckRate for a request that has had no effect.
func (c *Caller) RefundRate() {
	if h, err := c.Rights(); err == nil { // a token that is no longer valid has no rate
		h.Refund()
	}
}

// CheckRead returns an error unless the caller may read key.
func (c *Caller) CheckRead(key []byte) error {
	h, err := c.Rights()
	if err != nil {
		return err
	}
	return h.Read(key)
}

// CheckWrite returns an error unless the caller may write key.
func (c *Caller) CheckWrite(key []byte) error {
	h, err := c.Rights()
	if err != nil {
		return err
	}
	return h.Write(key)
}

// CheckList returns an error unless the caller may read every key with this prefix from start up to end. An empty end means no
// end.
func (c *Caller) CheckList(prefix, start, end []byte) error {
	h, err := c.Rights()
	if err != nil {
		return err
	}
	return h.List(prefix, start, end)
}

// Anonymous reports whether the caller has no secret.
func (c *Caller) Anonymous() bool { return c.token.Secret == "" }

// Secret returns the caller's secret; empty: it is anonymous.
func (c *Caller) Secret() string { return c.token.Secret }

// TokenName returns the name of the caller's token, for logs.
func (c *Caller) TokenName() string { return c.core.latestAccessList.Load().NameOf(c.token.Secret) }

// LogRefusal writes a refused request to the audit log, with further attributes for slog. A gateway logs at most one
// refusal a second.
func (c *Caller) LogRefusal(reason error, attrs ...any) {
	c.core.refusalLogLimiter.Do(func() {
		c.core.Log.Warn("refused a request", slices.Concat([]any{"audit", true, "by", c.TokenName()}, attrs, []any{"reason", reason})...)
	})
}
