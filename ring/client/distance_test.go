package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDistantCoordinatorsGetMoreTime(t *testing.T) {
	const share = 300 * time.Millisecond
	var d distance
	d.note(share, errTimeout, 3)
	d.note(time.Millisecond, nil, 3)
	d.note(share, errTimeout, 3)
	d.note(share, errTimeout, 3)
	require.Zero(t, d.patience(), "some coordinators hang, and one is near")
	d.note(share, errTimeout, 3)
	require.Equal(t, 2*share, d.patience(), "all were too late")
	d.note(400*time.Millisecond, nil, 3)
	require.Equal(t, 2*share, d.patience())
	d.note(time.Millisecond, nil, 3)
	require.Equal(t, 2*time.Millisecond, d.patience(), "they are near again")
}
