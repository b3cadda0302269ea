package target

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"

	"github.com/minio/minio-go/v7"
)

// Callers take wrong bytes for damage. But a server or a proxy may ignore a range, shorten it, or answer with a page of its
// own. So Get takes each answer for what its headers say, and compares it with the bucket's listing.

// absentSize is the size of an object that does not exist.
const absentSize = -2

// rangeResponse is what a server has sent for a range.
type rangeResponse struct {
	data       []byte // begins at the requested offset
	objectSize int64  // the size that the response states, UnknownSize or absentSize
}

func badResponsef(format string, args ...any) error {
	return transientError{fmt.Errorf("%s: check the server, and any proxy before it", fmt.Sprintf(format, args...))}
}

func (b *bucket) Get(ctx context.Context, name string, offset, length int64) (data []byte, _ error) {
	key, err := b.objectKey(ctx, name)
	if err != nil {
		return nil, err
	}
	for {
		at := offset + int64(len(data))
		a, err := b.getRange(ctx, key, at, length-int64(len(data)))
		if err != nil {
			return nil, err
		}
		size, err := b.checkSize(ctx, name, key, at, a)
		switch {
		case err != nil:
			return nil, err
		case size == absentSize:
			return nil, fs.ErrNotExist
		case data == nil:
			data = a.data
		default:
			data = append(data, a.data...)
		}
		if int64(len(data)) >= length || at+int64(len(a.data)) >= size {
			return data, nil
		}
		if len(a.data) == 0 {
			return nil, badResponsef("the server sends nothing from byte %d of %d", at, size)
		}
	}
}

// checkSize returns the size of the object. If the answer contradicts the last listing, the file may have changed, so a
// new listing decides.
func (b *bucket) checkSize(ctx context.Context, name, key string, offset int64, a rangeResponse) (int64, error) {
	listing := b.lastListing.Load()
	if listing == nil {
		return a.objectSize, nil
	}
	size, listed := (*listing)[name]
	if !listed {
		return a.objectSize, nil
	}
	agrees := func() bool {
		switch {
		case a.objectSize == size:
			return true
		case a.objectSize != UnknownSize:
			return false
		case len(a.data) == 0:
			return offset >= size
		}
		return offset+int64(len(a.data)) <= size
	}
	if agrees() {
		return size, nil
	}
	now, err := b.list(ctx, key, "", "")
	if err != nil {
		return 0, err
	}
	if size, listed = now[""]; !listed {
		size = absentSize
	}
	switch {
	case agrees():
		return size, nil
	case a.objectSize == absentSize:
		return 0, badResponsef("the server lists the file, and answers that it does not exist")
	}
	return 0, badResponsef("the server's answer does not fit the size in its listing")
}

// getRange makes one request.
func (b *bucket) getRange(ctx context.Context, key string, offset, length int64) (a rangeResponse, _ error) {
	var o minio.GetObjectOptions
	if err := o.SetRange(offset, offset+length-1); err != nil {
		return a, err
	}
	var odd error
	err := b.call(func(c *minio.Core) error {
		a = rangeResponse{objectSize: UnknownSize}
		body, info, header, err := c.GetObject(ctx, b.name, key, o)
		if minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
			return nil
		}
		if err != nil {
			return err
		}
		defer body.Close()
		var first int64
		if first, a.objectSize, odd = rangeOf(header, info.Size, offset); odd != nil {
			return nil
		}
		if _, err := io.CopyN(io.Discard, body, offset-first); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		buffer := bytes.NewBuffer(make([]byte, 0, min(max(info.Size, 0), length)+bytes.MinRead))
		_, err = buffer.ReadFrom(io.LimitReader(body, length))
		a.data = buffer.Bytes()
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return rangeResponse{objectSize: absentSize}, nil
	}
	return a, errors.Join(err, odd)
}

// rangeOf returns the first byte of an answer, and the size of its object. An answer without a range is the whole object.
func rangeOf(header http.Header, contentLength, offset int64) (first, total int64, _ error) {
	text := header.Get("Content-Range")
	if text == "" {
		return 0, max(contentLength, UnknownSize), nil
	}
	var last int64
	total = UnknownSize // the text may end with /*
	n, _ := fmt.Sscanf(text, "bytes %d-%d/%d", &first, &last, &total)
	startsInRange := first >= 0 && first <= offset
	if n < 2 || !startsInRange || total < UnknownSize {
		return 0, 0, badResponsef("the server answers a request from byte %d with the range %.60q", offset, text)
	}
	return first, total, nil
}
