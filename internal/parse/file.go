package parse

import (
	"errors"
	"fmt"
	"io"
	"os"
)

// File reads a file of at most limit bytes. It stops at the limit, so that a wrong path, such as that of a backup or a
// device, takes no more memory.
func File(path string, limit int64) (text []byte, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	return ReadLimited(f, path, limit)
}

// ReadLimited is File for a reader. name is for the error.
func ReadLimited(r io.Reader, name string, limit int64) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(text)) > limit {
		return nil, fmt.Errorf("%s has over %d bytes, the most that is read here: is it another file?", name, limit)
	}
	return text, nil
}
