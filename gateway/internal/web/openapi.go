package web

import (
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
	x.AnswerWithType(http.StatusOK, "application/json", openAPI)
	return nil
}
