package redact

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAddress(t *testing.T) {
	for address, want := range map[string]string{
		"http://host:8080/kv":         "http://host:8080/kv",
		"https://ci:secret@host:8080": "https://host:8080",
		"redis://secret@host":         "redis://host",
		"ci:secret@host":              "host",
		"ci:se://cret@host":           "host",
		"http://ci:s/e#c@r%et@host":   "http://host",
	} {
		require.Equal(t, want, Address(address))
	}
	require.Equal(t, "http://[hidden]@host", InvalidAddress("http://ci:s/e@host"))
	require.Equal(t, "http://ci:[hidden]", InvalidAddress("http://ci:1sec"), "the first half of ci:1sec,ret@host")
	require.Equal(t, "ftp://host:21/a", InvalidAddress("ftp://host:21/a"))
}

func TestKeyNames(t *testing.T) {
	for message, want := range map[string]string{
		`its busiest key is "a \"b\" c"`:           `its busiest key is [hidden]`,
		`has keys ("a", "b" and 2 more) whose`:     `has keys ([hidden] and 2 more) whose`,
		`the value of key "a" is damaged in "dir"`: `the value of key [hidden] is damaged in "dir"`,
		`value of key 0161ff has 3 bytes`:          `value of key [hidden] has 3 bytes`,
		`the key added by node "n1" has 4096 keys`: `the key added by node "n1" has 4096 keys`,
	} {
		require.Equal(t, want, KeyNames(message))
	}
}
