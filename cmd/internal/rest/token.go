package rest

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"

	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/ring/access"
)

const (
	maxTokenBytes = 4 << 10
	maxCABytes    = 4 << 20 // the authorities of a whole system take 250 KiB
)

// readToken returns the token in file or, without a file, that in KRING_TOKEN, which may be empty.
func readToken(file string) (string, error) {
	if file == "" {
		text := strings.TrimSpace(strings.TrimPrefix(os.Getenv(TokenVariable), "\ufeff"))
		return text, checkToken(TokenVariable, text)
	}
	if _, err := access.HashOf(strings.TrimSpace(file)); err == nil { // the error for a missing file would print it
		return "", errors.New("the name of the token's file is itself a token: put it into " + TokenVariable)
	}
	text, err := parse.File(file, maxTokenBytes)
	if err == nil {
		text, err = parse.Text(text)
	}
	if err != nil {
		return "", fmt.Errorf("token: %w", err)
	}
	token := strings.TrimSpace(string(text))
	if token == "" {
		return "", fmt.Errorf("token: %s is empty", file)
	}
	return token, checkToken(file, token)
}

// checkToken refuses text that HTTP cannot carry as a token.
func checkToken(source, token string) error {
	if strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return fmt.Errorf("%s does not hold one token: write the one line there that 'kring token create' has printed", source)
	}
	return nil
}

// errTwoSecrets is the error for an address with a password if there is a token, too.
var errTwoSecrets = errors.New("the address has a name and password, and there is a token, but a request can carry only one of them: " +
	"leave out the password, or unset " + TokenVariable)

// explainToken adds to an answer that a token is needed why the request had none.
func (c *Client) explainToken(p *Problem, request *http.Request) {
	if p.Status == http.StatusUnauthorized && c.token != "" && !c.sendsToken(request.URL) {
		p.Detail = strings.TrimPrefix(p.Detail+"; ", "; ") + "the token was not sent, because the connection is not encrypted: write https:// in --addr"
	}
}
