package problem

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// TestEveryCodeIsRendered checks that renderings has every code.
func TestEveryCodeIsRendered(t *testing.T) {
	for number, name := range kringv1.ErrorCode_name {
		if number == 0 {
			continue
		}
		look, ok := statusByCode[kverr.Code(number)]
		require.True(t, ok, name)
		require.NotEmpty(t, look.title)
		if look.status == http.StatusServiceUnavailable {
			require.Equal(t, kverr.OutcomeNone, kverr.OutcomeOf(kverr.Code(number)), name)
		}
		if look.status == http.StatusGatewayTimeout {
			require.Equal(t, kverr.Unknown, kverr.OutcomeOf(kverr.Code(number)), name)
		}
	}
}
