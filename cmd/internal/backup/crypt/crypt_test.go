package crypt

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func keyFile(t *testing.T) (path, public string) {
	t.Helper()
	text, public, err := NewKey()
	require.NoError(t, err)
	path = filepath.Join(t.TempDir(), "key")
	require.NoError(t, os.WriteFile(path, text, 0o600))
	return path, public
}

func TestEachOwnerDecrypts(t *testing.T) {
	first, firstPublic := keyFile(t)
	second, secondPublic := keyFile(t)
	otherKey, _ := keyFile(t)
	list := filepath.Join(t.TempDir(), "public")
	require.NoError(t, os.WriteFile(list, []byte("# operators\r\n"+secondPublic+"\r\n"+firstPublic+"\r\n"), 0o600))
	public, err := ReadPublicKeys([]string{firstPublic, list})
	require.NoError(t, err)
	require.ElementsMatch(t, []string{firstPublic, secondPublic}, public.Names())
	message, err := public.Encrypt([]byte("a value"))
	require.NoError(t, err)
	require.True(t, IsEncrypted(message))
	require.NotContains(t, string(message), "a value")
	for path, want := range map[string]error{first: nil, second: nil, otherKey: ErrWrongKey} {
		secret, err := ReadSecretKeys([]string{path})
		require.NoError(t, err)
		got, err := secret.Decrypt(message)
		require.Equal(t, want, err)
		if err == nil {
			require.Equal(t, "a value", string(got))
			_, err = secret.Decrypt(message[:len(message)-1])
			require.Error(t, err)
		}
	}
}

func TestErrorsPrintNoSecret(t *testing.T) {
	path, public := keyFile(t)
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	secret := strings.Fields(string(text))[4]
	for _, item := range []string{secret, path, public[:20], ""} {
		_, err := ReadPublicKeys([]string{item})
		require.Error(t, err)
		require.NotContains(t, err.Error(), secret)
	}
	_, err = ReadSecretKeys([]string{secret})
	require.ErrorContains(t, err, "not the key itself")
}
