package exporter

import (
	"bufio"
	"bytes"
	"io"
)

// correction replaces the lines that the listing has for one key.
type correction struct {
	key            []byte
	offset, length int64      // of those lines in the listing; without any, offset is where they would be
	wasListed      bool       // the listing has the whole key
	pieces         []keyState // the new text; none: the key does not exist at the moment
}

// forEachCorrection joins the listed keys with the changes, both of which are in byte order.
func forEachCorrection(readLine func() (listedLine, error), changes *changeSet, take func(*correction) error) error {
	line, err := readLine()
	if err != nil {
		return err
	}
	var offset int64
	// correct passes the lines of a key, if the listing has any, and its new text to take.
	correct := func(key []byte, pieces []keyState) (err error) {
		c := correction{key: key, offset: offset, pieces: pieces}
		for line.key != nil && bytes.Equal(line.key, key) {
			c.length += line.length
			c.wasListed = line.final
			if line, err = readLine(); err != nil {
				return err
			}
		}
		offset += c.length
		if c.length == 0 && len(pieces) == 0 {
			return nil // an import must not delete a key that only its own cluster has
		}
		return take(&c)
	}
	// skipTo passes the listed keys before end, or all if end is nil. Those that a later listing lacks are deleted.
	skipTo := func(end []byte) (err error) {
		for err == nil && line.key != nil && (end == nil || bytes.Compare(line.key, end) < 0) {
			if changes.isVoid(line.key) {
				err = correct(bytes.Clone(line.key), nil)
			} else {
				offset += line.length
				line, err = readLine()
			}
		}
		return err
	}
	err = changes.drain(func(key []byte, pieces []keyState) error {
		if err := skipTo(key); err != nil {
			return err
		}
		return correct(key, pieces)
	})
	if err != nil {
		return err
	}
	return skipTo(nil)
}

// writeText writes the new text of a key, and returns its length.
func (c *correction) writeText(out *output, changes *changeSet) (length int64, err error) {
	for _, piece := range c.pieces {
		text := io.NewSectionReader(&changes.lines, piece.offset, piece.length)
		if err := copyBytes(out.Writer, text, piece.length); err != nil {
			return 0, err
		}
		length += piece.length
	}
	return length, nil
}

// addedKeys returns how the correction changes the number of keys.
func (c *correction) addedKeys() int64 { return count(len(c.pieces) > 0) - count(c.wasListed) }

// appendCorrections writes a line for each changed key after the listing.
func appendCorrections(out *output, listed *keyIndex, changes *changeSet) error {
	write := func(c *correction) error {
		out.records++
		if len(c.pieces) == 0 {
			out.onProgress(c.addedKeys(), 0)
			return writeDeletion(out, c.key)
		}
		length, err := c.writeText(out, changes)
		out.onProgress(c.addedKeys(), length)
		return err
	}
	switch {
	case listed.lost == nil:
		return forEachCorrection(listed.reader(), changes, write)
	case changes.lostLogs: // only the names could show which keys are gone
		return listed.lost
	}
	return changes.drain(func(key []byte, pieces []keyState) error { // any changed key may have been listed
		return write(&correction{key: key, pieces: pieces, wasListed: true})
	})
}

// File is a regular file that is open for reading and writing.
type File interface {
	io.WriteSeeker
	io.ReaderAt
	io.WriterAt
	Truncate(size int64) error
}

// mergeCorrections replaces the lines of the changed keys in a file. It first moves the listing towards the end, by
// as much as the text can grow. So the corrected text never overtakes it, and the disk needs no room for a second copy.
func mergeCorrections(f File, out *output, changes *changeSet) error {
	if err := out.Flush(); err != nil {
		return err
	}
	old, gap := *out.marks, changes.lines.Len()+int64(len(firstLineMark))
	if err := moveBy(f, old.written, gap); err != nil {
		return err
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	moved := io.NewSectionReader(f, gap, old.written)
	listing := bufio.NewReaderSize(old.unmarked(moved), writeBufferBytes)
	*out.marks = markingWriter{to: f}
	var read int64
	err := forEachCorrection(lineReader(old.unmarked(moved)), changes, func(c *correction) error {
		if err := copyBytes(out.Writer, listing, c.offset-read); err != nil {
			return err
		}
		if _, err := listing.Discard(int(c.length)); err != nil {
			return err
		}
		read = c.offset + c.length
		length, err := c.writeText(out, changes)
		out.records += c.addedKeys()
		out.onProgress(c.addedKeys(), length-c.length)
		return err
	})
	if err != nil {
		return err
	}
	if _, err := listing.WriteTo(out.Writer); err != nil {
		return err
	}
	if err := out.Flush(); err != nil {
		return err
	}
	return f.Truncate(out.marks.written)
}

// moveBy copies the first length bytes of a file to the offset gap. The two ranges may overlap.
func moveBy(f File, length, gap int64) error {
	buffer := make([]byte, writeBufferBytes)
	for end := length; end > 0; {
		piece := buffer[:min(end, writeBufferBytes)]
		end -= int64(len(piece))
		if _, err := f.ReadAt(piece, end); err != nil {
			return err
		}
		if _, err := f.WriteAt(piece, end+gap); err != nil {
			return err
		}
	}
	return nil
}

// copyBytes is io.CopyN through the writer's own buffer. io.CopyN may bypass that buffer, and allocate another one.
func copyBytes(to *bufio.Writer, from io.Reader, n int64) error {
	for n > 0 {
		if to.Available() == 0 {
			if err := to.Flush(); err != nil {
				return err
			}
		}
		piece := to.AvailableBuffer()[:min(n, int64(to.Available()))]
		if _, err := io.ReadFull(from, piece); err != nil {
			return err
		}
		if _, err := to.Write(piece); err != nil {
			return err
		}
		n -= int64(len(piece))
	}
	return nil
}
