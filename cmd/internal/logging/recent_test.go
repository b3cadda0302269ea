package logging

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTailKeepsTheNewestWholeLines(t *testing.T) {
	var kept tailBuffer
	var all strings.Builder
	for i := range recentBytes / 50 {
		fmt.Fprintf(io.MultiWriter(&kept, &all), "%99d\n", i)
	}
	require.Equal(t, all.String()[all.Len()-recentBytes/100*100:], string(kept.bytes()))
}
