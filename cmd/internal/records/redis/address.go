package redis

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"strconv"
	"strings"
)

// AllDatabases is the Database of an address that names none.
const AllDatabases = -1

// Address says where a source is.
type Address struct {
	Host, Port     string
	TLS            bool
	User, Password string
	Database       int
}

// schemeUsesTLS says whether a scheme has TLS.
var schemeUsesTLS = map[string]bool{"redis": false, "rediss": true, "valkey": false, "valkeys": true}

// IsURL reports whether an argument names a source, and no file.
func IsURL(text string) bool {
	scheme, _, found := strings.Cut(text, "://")
	_, known := schemeUsesTLS[strings.ToLower(scheme)]
	return found && known
}

// errURL does not repeat the text, which may have a password.
var errURL = errors.New("write the source as redis://[USER:PASSWORD@]HOST[:PORT][/DATABASE], or with rediss:// for TLS. " +
	"A password with special characters needs percent-encoding; REDISCLI_AUTH takes it as it is")

// ParseURL parses a text for which IsURL is true.
func ParseURL(text string) (Address, error) {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || u.RawQuery != "" || u.Fragment != "" {
		return Address{}, errURL
	}
	a := Address{Host: u.Hostname(), Port: cmp.Or(u.Port(), "6379"), TLS: schemeUsesTLS[u.Scheme], User: u.User.Username(), Database: AllDatabases}
	a.Password, _ = u.User.Password()
	if number := strings.TrimPrefix(u.Path, "/"); number != "" {
		n, err := strconv.ParseUint(number, 10, 31)
		if err != nil {
			return Address{}, errURL
		}
		a.Database = int(n)
	}
	return a, nil
}

func (a Address) hostPort() string { return net.JoinHostPort(a.Host, a.Port) }

// String returns the server and the database, without the user and the password.
func (a Address) String() string {
	if a.Database == AllDatabases {
		return a.hostPort()
	}
	return a.hostPort() + "/" + strconv.Itoa(a.Database)
}
