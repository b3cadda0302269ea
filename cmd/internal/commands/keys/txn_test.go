package keys

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOperationLines(t *testing.T) {
	lines, err := operationLines([]string{
		"check", "{o}state", "17", "put", "{o}state", "sent", "del", "{o}cart", "put", "{o}\xff", "\xfe", "check", "{o}cart", "0", "get", "put",
	})
	require.NoError(t, err)
	require.Equal(t, `{"op":"put","key":"{o}state","value":"sent","if_version":17}
{"op":"delete","key":"{o}cart","if_version":0}
{"op":"put","key_base64":"e299_w","value_base64":"_g"}
{"op":"get","key":"put"}
`, string(lines))
	for want, args := range map[string][]string{
		"put KEY VALUE": {"put", "a"}, "is no operation": {"move", "a", "b"}, "is no version": {"check", "a", "new"},
	} {
		_, err := operationLines(args)
		require.ErrorContains(t, err, want)
	}
}
