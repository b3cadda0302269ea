package logging

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestErrorsInLogsNameNoKeys(t *testing.T) {
	for _, format := range []string{Text, JSON} {
		var out strings.Builder
		logger, err := New(&out, format, "info")
		require.NoError(t, err)
		logger.Warn(`its busiest key is "secret"`,
			"error", fmt.Errorf("value of key %q is damaged", "secret"), "key", "audited")
		require.NotContains(t, out.String(), "secret")
		require.Contains(t, out.String(), "is damaged")
		require.Contains(t, out.String(), "audited")
	}
}
