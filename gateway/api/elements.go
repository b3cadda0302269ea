package api

import "time"

// ElementsPath serves one page of a Redis collection.
const ElementsPath = "/v1/elements"

// Elements is the answer of GET /v1/elements.
type Elements struct {
	// Type is hash, set, zset, list or stream. Any other key has the type string, and no elements.
	Type     string     `json:"type"`
	Version  uint64     `json:"version"`
	Expires  *time.Time `json:"expires,omitempty"`
	Total    int        `json:"total"` // elements in the whole collection
	Elements []Element  `json:"elements"`
}

// Element is a field and its value, a member, a member and its score, an item of a list, or a stream's ID with its fields and values.
type Element struct {
	Texts   []Text `json:"texts"`
	Omitted int    `json:"omitted,omitempty"` // further texts of a stream's entry
}

// Text is a string of an element, or its beginning. It has Base64 if it is not UTF-8.
type Text struct {
	Text    string `json:"text,omitempty"`
	Base64  string `json:"base64,omitempty"`
	Omitted int    `json:"omitted,omitempty"` // further bytes
}
