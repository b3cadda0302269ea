// Package redact removes secrets and the names of keys from text that users pass on.
package redact

import (
	"regexp"
	"strings"
)

// Hidden stands for removed text.
const Hidden = "[hidden]"

var scheme = regexp.MustCompile(`^\s*\w+://`)

// Address returns an address without its user and password, either of which may be a token.
func Address(address string) string { return replaceUser(address, "") }

// InvalidAddress is Address for the error that refuses an address. It marks the place of the password, because a
// character such as / or # in it may be the cause.
func InvalidAddress(address string) string {
	return cutPassword.ReplaceAllString(replaceUser(address, Hidden+"@"), "${1}"+Hidden)
}

// cutPassword matches SCHEME://USER:TEXT, where TEXT is no port. It remains if a comma in a password splits a list.
var cutPassword = regexp.MustCompile(`^(\s*\w+://[^:/@\[]*:)\d*[^\d/].*`)

func replaceUser(address, with string) string {
	at := strings.LastIndexByte(address, '@')
	if at < 0 {
		return address
	}
	return scheme.FindString(address) + with + address[at+1:]
}

// Addresses is Address for a list.
func Addresses(addresses []string) []string {
	var out []string
	for _, a := range addresses {
		out = append(out, Address(a))
	}
	return out
}

// Quoted is a regular expression for a string in double quotes, as in Go and JSON.
const Quoted = `"(?:[^"\\\n]|\\.)*"`

// namedKeys matches the forms in which members name keys: key "a", key is "a", keys ("a", "b") and key 0161.
var namedKeys = regexp.MustCompile(
	`\b(key |key is |keys \()(?:` + Quoted + `(?:, ` + Quoted + `)*|(?:[0-9a-f]{2}){2,}\b)`)

// KeyNames returns a message of a member without the names of keys.
func KeyNames(message string) string {
	if !strings.Contains(message, "key") {
		return message
	}
	return namedKeys.ReplaceAllString(message, "${1}"+Hidden)
}
