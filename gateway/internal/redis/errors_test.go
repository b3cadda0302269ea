package redis

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/proto/kverr"
)

func TestNoCommandWaitsForAClosedRange(t *testing.T) {
	fromNode := kverr.New(restoring.ErrClosed.Code, restoring.ErrClosed.Message)
	require.False(t, isTransient(fmt.Errorf("a read: %w", fromNode)))
	require.True(t, isTransient(kverr.New(kverr.Unavailable, "no primary")))
}
