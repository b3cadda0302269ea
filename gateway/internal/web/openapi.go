package web

import (
	"bytes"
	_ "embed"
	"net/http"

	"github.com/kringdb/kring/gateway/internal/web/exchange"
)

const openAPIPath = "/openapi.json"

// openAPI describes every route. The file is a source, not generated: openapi_test.go compares it with the code.
//
//go:embed openapi.json
var openAPI []byte

func getOpenAPI(x *exchange.Exchange, _ *http.Request) error {
	text := openAPI
	if base := x.LinkTo(""); base != "" { // it has no character that JSON must escape
		text = bytes.Replace(text, []byte(`[{"url": "/"}]`), []byte(`[{"url": "`+base+`"}]`), 1)
	}
	x.AnswerWithType(http.StatusOK, "application/json", text)
	return nil
}
