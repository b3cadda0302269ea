package usage

import (
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

func TestUsageRefusesBadRequests(t *testing.T) {
	for _, req := range []*kringv1.GetUsageRequest{
		{}, {Partitions: []uint32{4}}, {Partitions: []uint32{1, 2, 1}},
		{Partitions: []uint32{1}, Prefix: []byte("ab"), Within: [][]byte{[]byte("a")}},
	} {
		require.Equal(t, kverr.BadRequest, kverr.CodeOf(checkRequest(req, 4)), req)
	}
}
