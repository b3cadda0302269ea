package web

import (
	_ "embed" // for openAPI
	"net/http"
)

const openAPIPath = "/openapi.json"

// openAPI describes every route. The file is a source, not generated: openapi_test.go compares it with the code.
//
//go:embed openapi.json
var openAPI []byte

func getOpenAPI(x *exchange, _ *http.Request) error {
	header := x.Header()
	header["Content-Type"], header["Cache-Control"] = valuesJSON, valuesNoCache
	x.appendLength(uint64(len(openAPI)))
	x.WriteHeader(http.StatusOK)
	x.send(openAPI)
	return nil
}
