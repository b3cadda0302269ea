package records

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/kringdb/kring/internal/tree"
)

// errSummary is the error of a line that only says that the lines before it are complete.
var errSummary = errors.New("a summary")

// listingCheck finds the exports and listings in a file that are not complete.
//
// The first line of an export has the field "keys":0, and its last line has the number of its records there. A listing
// or an export of an earlier release has at most a summary, and a user's file has neither. A file may hold several.
type listingCheck struct {
	openedAt int    // first line of the export whose last line is still missing; 0: none
	records  uint64 // since that line or the last summary, without the non-final parts of collections
	partAt   int    // line of the last record, if that is a non-final part; otherwise 0
	nextPart partID // that continues the last record; zero: none does
}

// partID identifies a part of a collection.
type partID struct{ transfer, index uint64 }

const editedExportAdvice = "export the keys again. If you have selected or edited lines, remove the field keys " +
	"from them, for example with: jq -c 'del(.keys)' FILE"

func (c *listingCheck) isOpen() bool { return c.openedAt > 0 }

// addRecord checks a line with a key. keys is the text of its field keys, or nil.
func (c *listingCheck) addRecord(line int, keys []byte, isNonFinalPart bool) error {
	begins := string(keys) == "0"
	if begins {
		if err := c.checkEnd(); err != nil {
			return err
		}
		*c = listingCheck{openedAt: line}
	}
	c.partAt = line
	if !isNonFinalPart {
		c.partAt = 0
		c.records++
	}
	switch {
	case keys == nil || begins:
	case !c.isOpen() && string(keys) == "1": // an export of one line
		c.records = 1
	case !c.isOpen():
		return fmt.Errorf("line %d ends an export whose first line is missing: %s", line, editedExportAdvice)
	case string(keys) != strconv.FormatUint(c.records, 10):
		return fmt.Errorf("line %d ends an export with %s keys, and the file has %d of them: %s",
			line, displayText(string(keys)), c.records, editedExportAdvice)
	default: // an export of 0.14.0 may end with the first parts of a collection that was deleted meanwhile
		c.openedAt, c.partAt = 0, 0
	}
	return nil
}

// checkPart checks that a part of a collection follows the one before, because the number of records counts only the
// last part. value is nil for any other record. Call it after addRecord.
func (c *listingCheck) checkPart(line int, value []byte) error {
	expected := c.nextPart
	c.nextPart = partID{}
	part, ok := tree.ParsePart(string(value))
	if !ok { // the gateway refuses a damaged part
		return nil
	}
	if part.Index > 0 && expected != (partID{part.TransferID, part.Index}) {
		return fmt.Errorf("line %d is a part of a collection, and the part before it is missing: export the keys again",
			line)
	}
	c.nextPart = partID{part.TransferID, part.Index + 1}
	return nil
}

// addSummary checks the last line of a listing against the lines before it.
func (c *listingCheck) addSummary(line int, keys []byte) error {
	if keys == nil || string(keys) == "0" { // the marks were removed, or this is all of an export without keys
		return nil
	}
	if before := strconv.FormatUint(c.records, 10); before != string(keys) {
		return fmt.Errorf("line %d says that %s keys stand above it, and there are %s: the file is not complete",
			line, displayText(string(keys)), before)
	}
	*c = listingCheck{}
	return nil
}

// checkEnd returns an error if the lines so far cannot be the end of a file.
func (c *listingCheck) checkEnd() error {
	switch {
	case c.isOpen():
		return fmt.Errorf("the export that begins in line %d lacks its last line, so it has failed or was cut: %s",
			c.openedAt, editedExportAdvice)
	case c.partAt > 0:
		return fmt.Errorf("line %d is a part of a collection whose last part is missing: export the keys again",
			c.partAt)
	}
	return nil
}
