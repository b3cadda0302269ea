package member

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheStatusNamesAQuarantineThatIsInTheWay(t *testing.T) {
	dir := t.TempDir()
	require.Empty(t, quarantineConcerns(dir, 100<<20))
	kept := filepath.Join(dir, "quarantine-1")
	require.NoError(t, os.Mkdir(kept, dataMode))
	require.Empty(t, quarantineConcerns(dir, 10<<30))
	require.Contains(t, quarantineConcerns(dir, 100<<20)[0].GetRemedy(), "delete "+kept)
}
