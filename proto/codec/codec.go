// Package codec encodes and decodes Kring's messages for gRPC. It uses generated code instead of reflection, and pooled
// buffers. Decoded byte fields alias the received frame instead of copying it. The package also holds the gRPC settings
// that both ends must agree on.
//
// This package is not part of Kring's public Go API: any release may change it.
package codec

import (
	"fmt"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"
)

// Name is the content subtype. The bytes are plain protobuf, so any gRPC client can talk to Kring.
const Name = "proto"

// encoder is implemented by the generated messages of kring.v1.
type encoder interface {
	SizeVT() int
	MarshalToSizedBufferVT([]byte) (int, error)
}

type decoder interface {
	UnmarshalVTUnsafe([]byte) error
}

// Codec returns the codec. Install it with ServerOptions and DialOptions.
//
// It encodes any protobuf message. It also accepts the mem.BufferSlice of a message that Encode has encoded; gRPC then
// owns the buffers.
//
// Decoding merges into the message, as protobuf does, so reset a message before you reuse it. In messages of kring.v1,
// byte and string fields alias the received frame, which is never modified. Each such field keeps the whole frame in
// memory. If you keep a small part of a large frame for long, copy it.
func Codec() encoding.CodecV2 { return codec{} }

type codec struct{}

func (codec) Name() string { return Name }

func (codec) Marshal(v any) (mem.BufferSlice, error) {
	switch m := v.(type) {
	case mem.BufferSlice:
		return m, nil
	case encoder:
		return Encode(m)
	}
	m := messageOf(v)
	if m == nil {
		return nil, fmt.Errorf("codec: cannot encode a %T: it is no protobuf message", v)
	}
	return encodeWith(proto.Size(m), func(buf []byte) error {
		out, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(buf[:0], m)
		if err == nil && len(out) != len(buf) {
			err = fmt.Errorf("codec: a %T changed while it was encoded", v)
		}
		return err
	})
}

func (codec) Unmarshal(data mem.BufferSlice, v any) error {
	if m, ok := v.(decoder); ok {
		// This is the only copy of the frame. It belongs to the garbage collector, not to a pool, because fields of m
		// point into it.
		return m.UnmarshalVTUnsafe(concatBuffers(data))
	}
	m := messageOf(v)
	if m == nil {
		return fmt.Errorf("codec: cannot decode into a %T: it is no protobuf message", v)
	}
	buf := data.MaterializeToBuffer(buffers)
	defer buf.Free()
	return proto.UnmarshalOptions{Merge: true}.Unmarshal(buf.ReadOnlyData(), m)
}

// Encode encodes m, a generated message of kring.v1, into a buffer from the pool. It is for callers that must know
// when m is no longer read, since sending may block long after that. The caller must send the result exactly once, or
// free it.
func Encode(m encoder) (mem.BufferSlice, error) {
	return encodeWith(m.SizeVT(), func(buf []byte) error {
		n, err := m.MarshalToSizedBufferVT(buf)
		if err == nil && n != len(buf) {
			err = fmt.Errorf("codec: a %T changed while it was encoded", m)
		}
		return err
	})
}

// encodeWith returns a buffer of size bytes that fill has written.
func encodeWith(size int, fill func([]byte) error) (mem.BufferSlice, error) {
	if mem.IsBelowBufferPoolingThreshold(size) {
		buf := make([]byte, size)
		if err := fill(buf); err != nil {
			return nil, err
		}
		return mem.BufferSlice{mem.SliceBuffer(buf)}, nil
	}
	buf := buffers.Get(size)
	if err := fill((*buf)[:size]); err != nil {
		buffers.Put(buf)
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(buf, buffers)}, nil
}

func messageOf(v any) proto.Message {
	switch m := v.(type) {
	case protoadapt.MessageV2:
		return m
	case protoadapt.MessageV1:
		return protoadapt.MessageV2Of(m)
	}
	return nil
}
