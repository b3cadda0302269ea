package lab

import (
	"encoding/json"
	"errors"
	"io"
	"os"

	"github.com/kringdb/kring/cmd/internal/exit"
)

const maxResultFileBytes = 1 << 30

// readDocuments returns all results in a file that --json wrote. It has several after --repeat, or if runs appended to it. The file is
// read once, so it may be a pipe.
func readDocuments(path string) (all []json.RawMessage, err error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, exit.With(exit.Usage, err)
	}
	defer file.Close() //nolint:errcheck // only read
	limited := &io.LimitedReader{R: file, N: maxResultFileBytes + 1}
	for documents := json.NewDecoder(limited); ; {
		var document json.RawMessage
		switch err := documents.Decode(&document); {
		case limited.N == 0:
			return nil, exit.Usagef("%s has over %d MiB: split it", path, maxResultFileBytes>>20)
		case errors.Is(err, io.EOF) && len(all) == 0:
			return nil, exit.Usagef("%s is empty", path)
		case errors.Is(err, io.EOF):
			return all, nil
		case err != nil:
			return nil, exit.Usagef("%s is no result of kring bench run or scenario: %v", path, err)
		}
		all = append(all, document)
	}
}
