package transit

import (
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"

	"github.com/kringdb/kring/internal/flow"
	"github.com/kringdb/kring/proto/codec"
)

// Codec returns Kring's codec, with a meter for all messages.
func Codec(meter *flow.Meter) encoding.CodecV2 { return counting{codec.Codec(), meter} }

type counting struct {
	encoding.CodecV2
	meter *flow.Meter
}

func (c counting) Marshal(v any) (mem.BufferSlice, error) {
	data, err := c.CodecV2.Marshal(v)
	c.meter.Sent.Add(uint64(data.Len()))
	return data, err
}

func (c counting) Unmarshal(data mem.BufferSlice, v any) error {
	c.meter.Received.Add(uint64(data.Len()))
	return c.CodecV2.Unmarshal(data, v)
}
