package admin

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"time"
	"unicode/utf8"

	"github.com/go-chi/chi/v5"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/access"
)

const exampleToken = `{"write":["shop/"],"read":["prices/"]}`

func (a *Admin) listTokens(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error {
	resp, err := a.config.Control.ListTokens(ctx, &kringv1.ListTokensRequest{})
	if err != nil {
		return err
	}
	v := api.Tokens{Open: resp.GetList() == nil, Tokens: []api.Token{}, Behind: resp.GetBehind()}
	for _, t := range resp.GetList().GetTokens() {
		v.Tokens = append(v.Tokens, viewToken(t))
	}
	return x.SendJSON(v)
}

func viewToken(t *kringv1.Token) api.Token {
	v := api.Token{Name: t.GetName(), Admin: t.GetAdmin(), RequestsPerSecond: t.GetRequestsPerSecond()}
	for _, p := range t.GetRead() {
		v.Read = append(v.Read, string(p))
	}
	for _, p := range t.GetWrite() {
		v.Write = append(v.Write, string(p))
	}
	if ms := t.GetExpiresUnixMillis(); ms != 0 {
		at := time.UnixMilli(ms).UTC()
		v.Expires = &at
	}
	if ms := t.GetCreatedUnixMillis(); ms != 0 {
		at := time.UnixMilli(ms).UTC()
		v.Created = &at
	}
	return v
}

// tokenName returns the name in the path.
func tokenName(r *http.Request) (string, error) {
	name, err := url.PathUnescape(chi.URLParam(r, "name")) // chi takes it from the path as it was sent
	if err != nil {
		return "", kverr.Newf(kverr.BadRequest, "the path is malformed: %v", err)
	}
	return name, access.CheckName(name)
}

// putToken creates a token and returns its secret, which is stored nowhere.
func (a *Admin) putToken(ctx context.Context, x *exchange.Exchange, q exchange.Query) error {
	name, nameErr := tokenName(x.Request)
	replace, err := q.Bool("replace")
	if err := cmp.Or(nameErr, err); err != nil {
		return err
	}
	var body api.TokenRequest
	if err := readJSONBody(x, &body, exampleToken); err != nil {
		return err
	}
	t := &kringv1.Token{
		Name: name, Admin: body.Admin, RequestsPerSecond: body.RequestsPerSecond, CreatedUnixMillis: time.Now().UnixMilli(),
	}
	if t.Read, err = access.Prefixes("read", body.Read, body.ReadAll); err != nil {
		return err
	}
	if t.Write, err = access.Prefixes("write", body.Write, body.WriteAll); err != nil {
		return err
	}
	if body.Expires != nil {
		t.ExpiresUnixMillis = max(body.Expires.UnixMilli(), 1) // 0 would mean never
	}
	secret := ""
	if t.GetName() != access.Anonymous {
		if secret, t.Hash, err = access.NewSecret(); err != nil {
			return err
		}
	}
	if _, err := a.config.Control.PutToken(ctx, &kringv1.PutTokenRequest{Token: t, IfAbsent: !replace}); err != nil {
		return err
	}
	a.awaitTokenPropagation(ctx)
	v := viewToken(t)
	v.Secret = secret
	return x.SendJSON(v)
}

func (a *Admin) deleteToken(ctx context.Context, x *exchange.Exchange, _ exchange.Query) error {
	name, err := url.PathUnescape(chi.URLParam(x.Request, "name"))
	if err != nil || !utf8.ValidString(name) {
		return kverr.New(kverr.BadRequest, "the name is not UTF-8")
	}
	resp, err := a.config.Control.RevokeToken(ctx, &kringv1.RevokeTokenRequest{Name: name})
	switch {
	case err != nil:
		return err
	case !resp.GetExisted():
		return translateNotFound(kverr.Newf(kverr.NotFound, "there is no token %s", name))
	}
	a.awaitTokenPropagation(ctx)
	x.WriteHeader(http.StatusNoContent)
	return nil
}

const tokenPropagationTimeout, tokenPollInterval = 2 * time.Second, 25 * time.Millisecond

// awaitTokenPropagation waits until all gateways and nodes use the newest list of tokens, because the caller's next request may reach
// any of them. The change is made in any case, so a member that stays behind only ends the wait.
func (a *Admin) awaitTokenPropagation(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, tokenPropagationTimeout)
	defer cancel()
	for {
		list, err := a.config.Control.ListTokens(ctx, &kringv1.ListTokensRequest{})
		if err == nil && len(list.GetBehind()) == 0 || !backoff.Sleep(ctx, tokenPollInterval) {
			return
		}
	}
}
