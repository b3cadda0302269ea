// Package exporter writes the keys of a cluster as they were at one moment.
//
// Like a backup, an export copies first and chooses its moment last:
//
//  1. It records the position of each partition's log.
//  2. It writes a listing of the keys, and follows the logs meanwhile (moment.go).
//  3. It takes a cut, which is later than every listed key, and reads the logs up to it.
//  4. It corrects the keys that the logs have changed (corrections.go).
//
// Only the changes wait in temporary files, and for a pipe the names of the listed keys. So a pipe gets the keys as
// they arrive.
package exporter

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"github.com/kringdb/kring/cmd/internal/rest"
)

const writeBufferBytes = 256 << 10

// Export describes one export.
type Export struct {
	Client  *rest.Client
	Timeout time.Duration // limits the time without progress
	Prefix  []byte
	Summary bool // end with a line that has only the number of records
	// OnProgress gets the keys and bytes that the output has gained. Corrections can make them negative.
	OnProgress func(keys, bytes int64)
}

// Stream writes the export to w. The corrections follow the listing, so the last line of a key counts. It returns the
// number of corrected keys.
func (e *Export) Stream(ctx context.Context, w io.Writer) (corrected int64, err error) {
	listed := new(keyIndex)
	err = e.run(ctx, &output{marks: &markingWriter{to: w}, onListed: listed.add}, func(o *output, c *changeSet) error {
		before := o.records
		defer func() { corrected = o.records - before }()
		return appendCorrections(o, listed, c)
	})
	return corrected, errors.Join(err, listed.close())
}

// Save writes the export into an empty file, with each key once and in byte order.
func (e *Export) Save(ctx context.Context, f File) error {
	out := &output{marks: &markingWriter{to: f}}
	return e.run(ctx, out, func(o *output, c *changeSet) error { return mergeCorrections(f, o, c) })
}

// output is the text of an export while it is written.
type output struct {
	*bufio.Writer
	marks      *markingWriter                      // below the buffer
	records    int64                               // lines with a key, without the non-final parts of collections
	onListed   func(line []byte, final bool) error // may be nil
	onProgress func(keys, bytes int64)
	changes    *changeSet
	partMember []byte // the keyMember of the last line, if that is a non-final part; otherwise nil
}

func (e *Export) run(ctx context.Context, out *output, correct func(*output, *changeSet) error) (err error) {
	out.Writer, out.onProgress = bufio.NewWriterSize(out.marks, writeBufferBytes), e.OnProgress
	changes := new(changeSet)
	out.changes = changes
	defer func() { err = errors.Join(err, changes.close()) }()
	if err := e.copyMoment(ctx, out, changes); err != nil {
		if out.Flush() == nil {
			_ = out.marks.fail() // An import also misses the mark of the last line, and err says more.
		}
		return err
	}
	if changes.count > 0 || changes.lostLogs {
		if err := correct(out, changes); err != nil {
			return err
		}
	}
	if err := out.Flush(); err != nil {
		return err
	}
	return out.marks.finish(out.records, e.Summary)
}

// copyMoment writes the listing, and collects the changes that lead from it to one moment.
func (e *Export) copyMoment(ctx context.Context, out *output, changes *changeSet) (err error) {
	logs := &logFollower{
		cluster: e.Client.ExportClient(e.Timeout, e.Prefix), prefix: e.Prefix, changes: changes, trees: newTreeCopies(),
	}
	defer func() { err = errors.Join(err, logs.trees.close()) }()
	list := func(ctx context.Context, onLine func(line []byte) error) error {
		return List(ctx, e.Client, e.Timeout, e.Prefix, onLine)
	}
	if err := logs.begin(ctx); err != nil {
		return err
	}
	if err := logs.followDuring(ctx, func(ctx context.Context) error { return list(ctx, out.addListed) }); err != nil {
		return err
	}
	if err := out.endParts(); err != nil {
		return err
	}
	return logs.reachMoment(ctx, e.Timeout, list)
}

// addListed writes a line of the listing.
func (o *output) addListed(line []byte) error {
	final := !rest.IsNonFinalPart(line)
	if err := o.trackParts(line, final); err != nil {
		return err
	}
	if o.onListed != nil {
		if err := o.onListed(line, final); err != nil {
			return err
		}
	}
	o.records += count(final)
	o.onProgress(count(final), int64(len(line)))
	_, err := o.Write(line)
	return err
}

// trackParts notices a collection whose lines end before its last part.
func (o *output) trackParts(line []byte, final bool) error {
	if final && o.partMember == nil {
		return nil
	}
	member, err := keyMember(line)
	if err == nil && !bytes.Equal(member, o.partMember) {
		err = o.endParts()
	}
	o.partMember = nil
	if !final {
		o.partMember = bytes.Clone(member)
	}
	return err
}

// endParts withdraws a collection that has vanished during its listing. If it has expired, no log may show that yet.
func (o *output) endParts() error {
	if o.partMember == nil {
		return nil
	}
	key, err := decodeKeyMember(o.partMember)
	if err != nil {
		return err
	}
	return o.changes.addVanished(key)
}

func count(present bool) int64 {
	if present {
		return 1
	}
	return 0
}
