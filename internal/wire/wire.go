// Package wire encodes the protobuf bodies of REST calls. It avoids reflection for the messages that have generated code.
package wire

import "google.golang.org/protobuf/proto"

// Marshal encodes m.
func Marshal(m proto.Message) ([]byte, error) {
	if fast, ok := m.(interface{ MarshalVT() ([]byte, error) }); ok {
		return fast.MarshalVT()
	}
	return proto.Marshal(m)
}

// Unmarshal decodes b into m, which may then share memory with b.
func Unmarshal(b []byte, m proto.Message) error {
	if fast, ok := m.(interface{ UnmarshalVTUnsafe([]byte) error }); ok {
		return fast.UnmarshalVTUnsafe(b)
	}
	return proto.Unmarshal(b, m)
}
