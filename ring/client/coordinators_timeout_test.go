package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDistantCoordinatorsGetMoreTime(t *testing.T) {
	const share = 300 * time.Millisecond
	var d adaptiveTimeout
	d.observe(share, errTimeout, 3)
	d.observe(time.Millisecond, nil, 3)
	d.observe(share, errTimeout, 3)
	d.observe(share, errTimeout, 3)
	require.Zero(t, d.get(), "some coordinators hang, and one is near")
	d.observe(share, errTimeout, 3)
	require.Equal(t, 2*share, d.get(), "all were too late")
	d.observe(400*time.Millisecond, nil, 3)
	require.Equal(t, 2*share, d.get())
	d.observe(time.Millisecond, nil, 3)
	require.Equal(t, 2*time.Millisecond, d.get(), "they are near again")
}
