package records

import (
	"bufio"
	"bytes"
	"errors"
	"io"
)

const rdbAdvice = "the file is a snapshot of Redis or Valkey: let redis-server or valkey-server load it, and import from redis://HOST:PORT"

// binarySignatures are files that are no text, by their first bytes, and what to do with them.
var binarySignatures = []struct{ begin, advice string }{
	{"\x1f\x8b", "the file is compressed with gzip: run zcat FILE | kring import -"},
	{"\x28\xb5\x2f\xfd", "the file is compressed with zstd: run zstdcat FILE | kring import -"},
	{"\xfd7zXZ\x00", "the file is compressed with xz: run xzcat FILE | kring import -"},
	{"BZh", "the file is compressed with bzip2: run bzcat FILE | kring import -"},
	{"PK\x03\x04", "the file is a workbook, such as .xlsx or .ods, or another zip archive: save the sheet as CSV, or unpack the archive"},
	{"\xd0\xcf\x11\xe0", "the file is a workbook (.xls): save the sheet as CSV"},
	{"SQLite format 3\x00", "the file is an SQLite database: export a table as CSV"},
	{"REDIS00", rdbAdvice},
	{"VALKEY0", rdbAdvice},
	{"PAR1", "the file is in the Parquet format: convert it to CSV"},
	{"%PDF-", "the file is a PDF document: import reads CSV, and JSON with one object on each line"},
}

// rejectBinary refuses files that are no text.
func rejectBinary(from *bufio.Reader) error {
	if _, err := from.Peek(4); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	start, _ := from.Peek(from.Buffered()) // never fails
	for _, k := range binarySignatures {
		if bytes.HasPrefix(start, []byte(k.begin)) {
			return errors.New(k.advice)
		}
	}
	return nil
}
