package main

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/cli/clitest"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

func putToken(t *testing.T, address, target, body string) (status int, answer string) {
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPut, address+api.TokensPath+"/"+target,
		strings.NewReader(body))
	if !assert.NoError(t, err) {
		return 0, ""
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if !assert.NoError(t, err) {
		return 0, ""
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	assert.NoError(t, err)
	return response.StatusCode, string(text)
}

func TestTokensHaveSafeDefaults(t *testing.T) {
	slowtest.Mark(t)
	address := startCluster(t, 1, 16)
	token := func(words ...string) (int, string, string) {
		return kring(append(append([]string{"token"}, words...), "--addr", address)...)
	}
	t.Run("no empty value widens a right", func(t *testing.T) {
		for _, body := range []string{
			`{}`, `{"read":null}`, `{"read":[]}`, `{"admin":null}`, `{"read_all":null,"write_all":null}`,
			`{"read":[null]}`, `{"write":["shop/",null]}`, `{"read":[""]}`, `{"write":["shop/",""]}`,
			`{"read":["shop/"],"expires":""}`,
		} {
			status, answer := putToken(t, address, "wide", body)
			require.Equal(t, http.StatusBadRequest, status, "%s: %s", body, answer)
		}
		for _, flags := range [][]string{
			{}, {"--read", ""}, {"--write", "shop/", "--write", ""}, {"--read", "shop/", "--expires", ""},
			{"--config", clitest.File(t, "settings", `write: ""`)},
		} {
			code, _, errs := token(append([]string{"create", "wide"}, flags...)...)
			require.Equal(t, exit.Usage, code, "%q: %s", flags, errs)
		}
		for _, flag := range []string{"--prefix", "--at"} {
			code, _, errs := kring("restore", t.TempDir(), flag, "", "--addr", address)
			require.Equal(t, exit.Usage, code, errs)
			require.Contains(t, errs, flag+" is empty")
		}
	})
	t.Run("tokens that protect nothing are reported", func(t *testing.T) {
		const remedy = "kring token revoke anonymous"
		warns := func() bool {
			_, out, _ := kring("status", "--addr", address)
			return strings.Contains(out, "the cluster has tokens")
		}
		require.False(t, warns())
		code, _, errs := token("create", "reader", "--read-all")
		require.Equal(t, exit.OK, code, errs)
		require.Contains(t, errs, remedy)
		await.Until(t, "the status to warn", warns)
	})
	t.Run("only a flag replaces a token", func(t *testing.T) {
		var created atomic.Int32
		var callers sync.WaitGroup
		for i := range 8 {
			callers.Go(func() {
				status, answer := putToken(t, address, "shop", fmt.Sprintf(`{"write":["%d/"]}`, i))
				if status == http.StatusOK {
					created.Add(1)
				} else {
					assert.Equal(t, http.StatusConflict, status, answer)
				}
			})
		}
		callers.Wait()
		require.EqualValues(t, 1, created.Load())
		code, out, errs := token("create", "shop", "--admin")
		require.Equal(t, exit.Failed, code)
		require.Empty(t, out)
		require.Contains(t, errs, "--replace")
		code, _, errs = token("create", "shop", "--admin", "--replace")
		require.Equal(t, exit.OK, code, errs)
		status, answer := putToken(t, address, "shop?replace=true", `{"write_all":true}`)
		require.Equal(t, http.StatusOK, status, answer)
		_, out, _ = token("list")
		require.Regexp(t, `reader +read "".*\nshop +write ""`, out)
	})
}
