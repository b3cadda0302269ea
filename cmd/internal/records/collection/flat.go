package collection

import (
	"strconv"
	"strings"
)

// Names of Redis's types.
const (
	Hash      = "hash"
	Set       = "set"
	SortedSet = "zset"
	List      = "list"
	Stream    = "stream"
)

// flatPrefix begins the content type of a flat collection. The name of its type follows.
const flatPrefix = "application/vnd.kring."

// textsPerElement has the number of texts in one element of a flat collection.
var textsPerElement = map[string]int{Hash: 2, Set: 1, SortedSet: 2, List: 1}

// TextsPerElement returns the number of texts in one element. It is 0 for a stream, and for a type that is no collection.
func TextsPerElement(kind string) int { return textsPerElement[kind] }

// EncodeArray returns texts as a RESP array of bulk strings: the stored form of a flat collection, and of an entry of a stream.
func EncodeArray(texts []string) []byte {
	size := 16
	for _, text := range texts {
		size += bulkBytes(text)
	}
	b := appendHeader(make([]byte, 0, size), '*', len(texts))
	for _, text := range texts {
		b = append(append(appendHeader(b, '$', len(text)), text...), "\r\n"...)
	}
	return b
}

func appendHeader(b []byte, kind byte, n int) []byte {
	return append(strconv.AppendInt(append(b, kind), int64(n), 10), "\r\n"...)
}

func bulkBytes(text string) int { return len("$\r\n\r\n") + len(strconv.Itoa(len(text))) + len(text) }

// parseArray is the inverse of EncodeArray.
func parseArray(value string) (texts []string, ok bool) {
	n, value, ok := cutHeader(value, "*")
	for ; ok && n > 0; n-- {
		var size int
		if size, value, ok = cutHeader(value, "$"); ok {
			texts = append(texts, value[:size])
			value, ok = strings.CutPrefix(value[size:], "\r\n")
		}
	}
	return texts, ok && value == ""
}

// cutHeader reads a line with a number, which is at most the length of the rest.
func cutHeader(value, kind string) (n int, rest string, ok bool) {
	line, rest, ended := strings.Cut(value, "\r\n")
	digits, marked := strings.CutPrefix(line, kind)
	n, err := strconv.Atoi(digits)
	return n, rest, ended && marked && err == nil && n >= 0 && n <= len(rest)
}
