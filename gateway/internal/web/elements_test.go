package web

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
)

func TestElementsRefusesBadQueries(t *testing.T) {
	h := start(t)
	for query, status := range map[string]int{
		"": 400, "key=a&from=-1": 400, "key=a&from=x": 400, "key=a&from=9223372036854775807": 400, "key=a&limit=0": 400, "key=a&limit=101": 400,
		"key=b&key_base64=YQ": 400, "key=absent": 404,
	} {
		require.Equal(t, status, h.do(http.MethodGet, api.ElementsPath+"?"+query, nil).StatusCode, query)
	}
}
