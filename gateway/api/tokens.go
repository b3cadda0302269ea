package api

import "time"

// TokensPath has the tokens: GET lists them, PUT and DELETE of TokensPath/NAME create and revoke one.
const TokensPath = "/v1/tokens"

// TokenRequest is the body of a PUT.
type TokenRequest struct {
	Admin             bool       `json:"admin,omitempty"`
	Read              []string   `json:"read,omitempty"`  // prefixes of keys
	Write             []string   `json:"write,omitempty"` // prefixes of keys; writing includes reading
	ReadAll           bool       `json:"read_all,omitempty"`
	WriteAll          bool       `json:"write_all,omitempty"`
	Expires           *time.Time `json:"expires,omitempty"`
	RequestsPerSecond uint32     `json:"requests_per_second,omitempty"` // the limit at each gateway and node; 0: no limit
}

// Token is a token without its secret, except in the answer to a PUT.
type Token struct {
	Name              string     `json:"name"`
	Admin             bool       `json:"admin,omitempty"`
	Read              []string   `json:"read,omitempty"`
	Write             []string   `json:"write,omitempty"`
	Created           *time.Time `json:"created,omitempty"`
	Expires           *time.Time `json:"expires,omitempty"`
	RequestsPerSecond uint32     `json:"requests_per_second,omitempty"`
	Secret            string     `json:"token,omitempty"`
}

// Tokens is the answer of TokensPath.
type Tokens struct {
	Open   bool     `json:"open"` // no token was ever made: everyone may do everything
	Tokens []Token  `json:"tokens"`
	Behind []string `json:"behind,omitempty"` // members that still use an older list
}
