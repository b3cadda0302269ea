package access_test

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/access"
)

func listOf(t testing.TB, tokens ...*kringv1.Token) (*access.List, []string) {
	t.Helper()
	secrets := make([]string, len(tokens))
	for i, token := range tokens {
		if token.GetName() != access.Anonymous {
			var err error
			secrets[i], token.Hash, err = access.NewSecret()
			require.NoError(t, err)
		}
		require.NoError(t, access.Check(token))
	}
	return access.NewList(&kringv1.AccessList{Version: 1, Tokens: tokens}, nil), secrets
}

func prefixes(list ...string) (out [][]byte) {
	for _, p := range list {
		out = append(out, []byte(p))
	}
	return out
}

func TestFinder(t *testing.T) {
	now := time.Now()
	list, secrets := listOf(t, &kringv1.Token{Name: "shop", Admin: true, ExpiresUnixMillis: now.Add(time.Minute).UnixMilli()})
	f := access.Finder{Secret: secrets[0]}
	for range 2 {
		h, err := f.Find(list, now)
		require.NoError(t, err)
		require.Equal(t, "shop", h.Name())
	}
	_, err := f.Find(list, now.Add(time.Hour))
	require.Equal(t, kverr.Unauthenticated, kverr.CodeOf(err), "it has expired")
	revoked, _ := listOf(t)
	_, err = f.Find(revoked, now)
	require.Equal(t, kverr.Unauthenticated, kverr.CodeOf(err))
}

func TestRights(t *testing.T) {
	now := time.Now()
	list, secrets := listOf(t,
		&kringv1.Token{Name: "shop", Write: prefixes("shop/"), Read: prefixes("prices/")},
		&kringv1.Token{Name: "old", Admin: true, ExpiresUnixMillis: now.Add(-time.Second).UnixMilli()},
		&kringv1.Token{Name: "root", Admin: true},
	)
	shop, err := list.Find(secrets[0], now)
	require.NoError(t, err)
	require.NoError(t, shop.Write([]byte("shop/1")))
	require.NoError(t, shop.Read([]byte("shop/1")))
	require.NoError(t, shop.Read([]byte("prices/1")))
	for _, refused := range []error{
		shop.Write([]byte("prices/1")), shop.Read([]byte("shop")), shop.Admin(), shop.List(nil, nil, nil), shop.List([]byte("s"), nil, nil),
		shop.List(nil, []byte("shop/"), nil), shop.List(nil, []byte("shop/"), []byte("shop0a")), shop.ReadSome([]byte("shops")),
	} {
		require.Equal(t, kverr.Forbidden, kverr.CodeOf(refused))
	}
	for _, prefix := range []string{"", "s", "pri", "prices/1"} {
		require.NoError(t, shop.ReadSome([]byte(prefix)))
	}
	require.NoError(t, shop.List([]byte("shop/a"), nil, nil))
	require.NoError(t, shop.List(nil, []byte("shop/a"), []byte("shop/b")))
	root, err := list.Find(secrets[2], now)
	require.NoError(t, err)
	require.NoError(t, root.Admin())
	require.NoError(t, root.List(nil, nil, nil))

	for _, secret := range []string{"", secrets[1], secrets[0] + "x", strings.ToUpper(secrets[0]), "kring_", "secret"} {
		_, err := list.Find(secret, now)
		require.Equal(t, kverr.Unauthenticated, kverr.CodeOf(err), secret)
	}
	// A cluster in which no token was ever made allows everything.
	free, err := access.NewList(nil, nil).Find("", now)
	require.NoError(t, err)
	require.NoError(t, free.Admin())
}

func TestAnonymous(t *testing.T) {
	list, _ := listOf(t, &kringv1.Token{Name: access.Anonymous, Read: prefixes("public/")})
	h, err := list.Find("", time.Now())
	require.NoError(t, err)
	require.NoError(t, h.Read([]byte("public/a")))
	require.Error(t, h.Write([]byte("public/a")))
}

func TestTypingErrorsAreNoticed(t *testing.T) {
	secret, _, err := access.NewSecret()
	require.NoError(t, err)
	require.Len(t, secret, 55)
	for i := range secret {
		changed := []byte(secret)
		changed[i]++
		if changed[i] == 'z'+1 {
			changed[i] = 'a'
		}
		_, err := access.HashOf(string(changed))
		require.Error(t, err, "at %d", i)
	}
}

func TestLimit(t *testing.T) {
	token := &kringv1.Token{Name: "slow", Admin: true, RequestsPerSecond: 3}
	list, secrets := listOf(t, token)
	h, err := list.Find(secrets[0], time.Now())
	require.NoError(t, err)
	for range 3 {
		require.NoError(t, h.Take())
	}
	require.Equal(t, kverr.RateLimited, kverr.CodeOf(h.Take()))
	// Another change of the list does not give the token a new start.
	next := access.NewList(&kringv1.AccessList{Version: 2, Tokens: []*kringv1.Token{token}}, list)
	h, err = next.Find(secrets[0], time.Now())
	require.NoError(t, err)
	require.Error(t, h.Take())
}

// TestListingsStayWithinRights: a range that a token may list has no key that it may not read.
func TestListingsStayWithinRights(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.SliceOfN(rapid.SampledFrom([]byte{'a', 'b', 0, 0xff}), 0, 3)
		token := &kringv1.Token{Name: "t", Hash: make([]byte, 32), Read: [][]byte{text.Draw(t, "prefix")}, Write: [][]byte{text.Draw(t, "prefix")}}
		list := access.NewList(&kringv1.AccessList{Version: 1, Tokens: []*kringv1.Token{{Name: access.Anonymous, Read: token.GetRead(), Write: token.GetWrite()}}}, nil)
		h, err := list.Find("", time.Now())
		require.NoError(t, err)
		prefix, start, end := text.Draw(t, "range's prefix"), text.Draw(t, "start"), text.Draw(t, "end")
		if h.List(prefix, start, end) != nil {
			return
		}
		key := append(bytes.Clone(prefix), text.Draw(t, "rest")...)
		if bytes.Compare(key, start) >= 0 && (len(end) == 0 || bytes.Compare(key, end) < 0) {
			require.NoError(t, h.Read(key), "%q is in the range", key)
		}
	})
}

func TestCheck(t *testing.T) {
	hash := make([]byte, 32)
	for want, token := range map[string]*kringv1.Token{
		"a token's name":      {Hash: hash, Admin: true},
		"may do nothing":      {Name: "a", Hash: hash},
		"hash of 3 bytes":     {Name: "a", Hash: hash[:3], Admin: true},
		"has a hash of 0":     {Name: "a", Admin: true},
		"at most 64 prefixes": {Name: "a", Hash: hash, Read: make([][]byte, 65)},
		"prefix of 5000":      {Name: "a", Hash: hash, Read: [][]byte{make([]byte, 5000)}},
	} {
		require.ErrorContains(t, access.Check(token), want)
	}
}

func FuzzHashOf(f *testing.F) {
	secret, _, err := access.NewSecret()
	require.NoError(f, err)
	f.Add(secret)
	f.Add("kring_")
	f.Fuzz(func(t *testing.T, s string) {
		if hash, err := access.HashOf(s); err == nil {
			require.Len(t, hash, 32)
		}
	})
}

// TestLearnFromTwoClusters: an answer without a list says nothing about the list of another cluster.
func TestLearnFromTwoClusters(t *testing.T) {
	var p atomic.Pointer[access.List]
	access.Learn(&p, &kringv1.HeartbeatResponse{ClusterId: "a"})
	require.True(t, p.Load().Of("a"))
	require.False(t, p.Load().Of("b"))
	access.Learn(&p, &kringv1.HeartbeatResponse{ClusterId: "b", Access: &kringv1.AccessList{Version: 5}})
	access.Learn(&p, &kringv1.HeartbeatResponse{ClusterId: "b"})
	require.True(t, p.Load().Of("b"))
	require.EqualValues(t, 5, p.Load().Version())
	access.Learn(&p, &kringv1.HeartbeatResponse{ClusterId: "a"})
	require.Zero(t, p.Load().Version())
}
