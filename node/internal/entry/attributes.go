package entry

import (
	"encoding/binary"
	"fmt"
	"math/bits"
)

// IsZero reports whether no attribute is set.
func (a *Attributes) IsZero() bool { return a.flags() == 0 }

// Validate returns an error if a cannot be encoded.
func (a *Attributes) Validate() error {
	for i := 1; i < len(a.Metadata); i++ {
		if a.Metadata[i-1].Name >= a.Metadata[i].Name {
			return fmt.Errorf("entry: metadata %q after %q: names must be sorted and unique",
				a.Metadata[i].Name, a.Metadata[i-1].Name)
		}
	}
	if n := a.EncodedBytes(); n > MaxAttributeBytes {
		return fmt.Errorf("entry: attributes of %d bytes, at most %d", n, MaxAttributeBytes)
	}
	return nil
}

func (a *Attributes) flags() uint16 {
	var f uint16
	if a.ContentType != "" {
		f |= flagContentType
	}
	if a.ContentEncoding != "" {
		f |= flagContentEncoding
	}
	if len(a.Metadata) > 0 {
		f |= flagMetadata
	}
	if a.ExpiresMillis != 0 {
		f |= flagExpires
	}
	return f
}

// EncodedBytes returns the length of what AppendAttributes appends, without the two bytes of flags.
func (a *Attributes) EncodedBytes() int {
	n := 0
	if a.ContentType != "" {
		n += 2 + len(a.ContentType)
	}
	if a.ContentEncoding != "" {
		n += 2 + len(a.ContentEncoding)
	}
	if len(a.Metadata) > 0 {
		n += 2
		for i := range a.Metadata {
			n += 4 + len(a.Metadata[i].Name) + len(a.Metadata[i].Value)
		}
	}
	if a.ExpiresMillis != 0 {
		n += 8
	}
	return n
}

// AppendAttributes appends two bytes of flags and the attributes that they name. The applied data stores attributes in
// this form.
func AppendAttributes(dst []byte, a *Attributes) []byte {
	return a.appendTo(binary.LittleEndian.AppendUint16(dst, a.flags()))
}

// DecodeAttributes decodes what AppendAttributes wrote at the front of b, and returns the rest of b. Strings are
// copies. The error wraps ErrMalformed.
func DecodeAttributes(b []byte, a *Attributes) (rest []byte, err error) {
	if len(b) < 2 {
		return nil, fmt.Errorf("%w: attributes cut short", ErrMalformed)
	}
	flags := binary.LittleEndian.Uint16(b)
	*a = Attributes{}
	if flags&^flagAttributes != 0 {
		return nil, fmt.Errorf("%w: unknown attribute flags %#x", ErrMalformed, flags)
	}
	if flags == 0 {
		return b[2:], nil
	}
	return a.decodePrefix(b[2:], flags)
}

// PeekExpiry returns the ExpiresMillis that DecodeAttributes would find. It allocates and checks nothing, so its result
// means nothing if b is malformed.
func PeekExpiry(b []byte) uint64 {
	d := decoder{b: b}
	flags := d.uint16()
	if flags&flagExpires == 0 {
		return 0
	}
	skipStrings := func(n int) {
		for range n {
			d.readBytes(int(d.uint16()))
		}
	}
	skipStrings(bits.OnesCount16(flags & (flagContentType | flagContentEncoding)))
	if flags&flagMetadata != 0 {
		skipStrings(2 * int(d.uint16()))
	}
	return d.uint64()
}

func (a *Attributes) appendTo(dst []byte) []byte {
	if a.ContentType != "" {
		dst = appendString(dst, a.ContentType)
	}
	if a.ContentEncoding != "" {
		dst = appendString(dst, a.ContentEncoding)
	}
	if len(a.Metadata) > 0 {
		dst = binary.LittleEndian.AppendUint16(dst, uint16(len(a.Metadata)))
		for i := range a.Metadata {
			dst = appendString(dst, a.Metadata[i].Name)
			dst = appendString(dst, a.Metadata[i].Value)
		}
	}
	if a.ExpiresMillis != 0 {
		dst = binary.LittleEndian.AppendUint64(dst, a.ExpiresMillis)
	}
	return dst
}

// decode decodes b, which must contain exactly the attributes that flags names.
func (a *Attributes) decode(b []byte, flags uint16) error {
	rest, err := a.decodePrefix(b, flags)
	if err == nil && len(rest) != 0 {
		err = fmt.Errorf("%w: %d bytes left over", ErrMalformed, len(rest))
	}
	return err
}

func (a *Attributes) decodePrefix(b []byte, flags uint16) ([]byte, error) {
	d := decoder{b: b}
	if flags&flagContentType != 0 {
		a.ContentType = d.string()
	}
	if flags&flagContentEncoding != 0 {
		a.ContentEncoding = d.string()
	}
	if flags&flagMetadata != 0 {
		count := int(d.uint16())
		// Each pair takes at least four bytes, so a forged count cannot cause an allocation much larger than b.
		if count > len(d.b)/4 {
			return nil, fmt.Errorf("%w: %d pieces of metadata in %d bytes", ErrMalformed, count, len(d.b))
		}
		a.Metadata = make([]Pair, count)
		for i := range a.Metadata {
			a.Metadata[i] = Pair{Name: d.string(), Value: d.string()}
		}
	}
	if flags&flagExpires != 0 {
		a.ExpiresMillis = d.uint64()
	}
	if d.truncated {
		return nil, fmt.Errorf("%w: attributes cut short", ErrMalformed)
	}
	if got := a.flags(); got != flags&flagAttributes {
		return nil, fmt.Errorf("%w: an attribute is announced and empty", ErrMalformed)
	}
	if err := a.Validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return d.b, nil
}

func appendString(dst []byte, s string) []byte {
	return append(binary.LittleEndian.AppendUint16(dst, uint16(len(s))), s...)
}

// decoder reads values from the front of b. Once b is too short, all reads return zeros. So callers check truncated
// only once, at the end.
type decoder struct {
	b         []byte
	truncated bool
}

func (d *decoder) readBytes(n int) []byte {
	if d.truncated || n > len(d.b) {
		d.truncated = true
		return nil
	}
	out := d.b[:n]
	d.b = d.b[n:]
	return out
}

func (d *decoder) byte() byte {
	if b := d.readBytes(1); b != nil {
		return b[0]
	}
	return 0
}

func (d *decoder) uint16() uint16 {
	if b := d.readBytes(2); b != nil {
		return binary.LittleEndian.Uint16(b)
	}
	return 0
}

func (d *decoder) uint32() uint32 {
	if b := d.readBytes(4); b != nil {
		return binary.LittleEndian.Uint32(b)
	}
	return 0
}

func (d *decoder) uint64() uint64 {
	if b := d.readBytes(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

func (d *decoder) string() string { return string(d.readBytes(int(d.uint16()))) }
