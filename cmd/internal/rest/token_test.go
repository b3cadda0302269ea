package rest

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestTokenFilesAsPeopleSaveThem: editors add a byte-order mark or a line end, or write UTF-16. Other files are refused.
func TestTokenFilesAsPeopleSaveThem(t *testing.T) {
	t.Setenv(TokenVariable, "")
	path := filepath.Join(t.TempDir(), "token")
	for _, text := range []string{"kring_a", "kring_a\r\n", "\ufeffkring_a\n", "\xff\xfek\x00r\x00i\x00n\x00g\x00_\x00a\x00\r\x00\n\x00"} {
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		o, err := ReadOptions("", path)
		require.NoError(t, err, "%q", text)
		require.Equal(t, "kring_a", o.Token)
	}
	for text, why := range map[string]string{
		"":                          "is empty",
		"kring_a\nkring_b\n":        "does not hold one token",
		"\x1f\x8b":                  "UTF-8",
		strings.Repeat("a", 10_000): "over 4096 bytes",
	} {
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		_, err := ReadOptions("", path)
		require.ErrorContains(t, err, why)
	}
	t.Setenv(TokenVariable, "kring_a kring_b")
	_, err := ReadOptions("", "")
	require.ErrorContains(t, err, TokenVariable)
}

// TestSecretsThatAreNotSent: the error says so, instead of asking for a token that the user has given.
func TestSecretsThatAreNotSent(t *testing.T) {
	c, err := NewWithOptions([]string{"http://kring.example"}, Options{Token: "kring_a"})
	require.NoError(t, err)
	request := httptest.NewRequest(http.MethodGet, "http://kring.example/", http.NoBody)
	c.authorize(request, nil)
	require.Empty(t, request.Header)
	answer := httptest.NewRecorder()
	answer.Body.WriteString(`{"code":"unauthenticated","detail":"a token is needed"}`)
	answer.Code = http.StatusUnauthorized
	response := answer.Result()
	response.Request = request
	_, err = c.checkResponse(response, false)
	require.ErrorContains(t, err, "a token is needed; the token was not sent, because the connection is not encrypted: write https://")
}

func TestPasswordInAnAddress(t *testing.T) {
	t.Setenv(TokenVariable, "")
	var user, password string
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { user, password, _ = r.BasicAuth() }))
	defer s.Close()
	address := strings.Replace(s.URL, "http://", "http://ann:secret@", 1)
	answer, err := clientOf(t, address).Get(t.Context(), []byte("a"))
	require.NoError(t, err)
	require.NoError(t, answer.Body.Close())
	require.Equal(t, []string{"ann", "secret"}, []string{user, password})
	_, err = NewWithOptions([]string{address}, Options{Token: "kring_a"})
	require.ErrorIs(t, err, errTwoSecrets)
}

func TestPlainRequestToAnHTTPSPort(t *testing.T) {
	s := httptest.NewTLSServer(http.NotFoundHandler())
	defer s.Close()
	_, err := clientOf(t, strings.Replace(s.URL, "https://", "http://", 1)).Get(t.Context(), []byte("a"))
	require.ErrorContains(t, err, "the port expects HTTPS: write https://")
}
