package backup

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/cmd/internal/backup/target"
)

// testKeys returns the keys of testdata/format2.
func testKeys(t *testing.T) (crypt.PublicKeys, crypt.SecretKeys) {
	t.Helper()
	public, err := crypt.ReadPublicKeys([]string{"testdata/test.pub"})
	require.NoError(t, err)
	secret, err := crypt.ReadSecretKeys([]string{"testdata/test.key"})
	require.NoError(t, err)
	return public, secret
}

// TestEncryptedTargetNamesNoKey looks at every file, also at the checkpoints of interrupted runs.
func TestEncryptedTargetNamesNoKey(t *testing.T) {
	const prefix = "confidential" // its length is a multiple of 3, so base64 keeps it recognizable
	c, to, o := newModel("source", 2, 1), newMemory(), taking()
	public, secret := testKeys(t)
	o.PublicKeys, o.Control = public, newControl(prefix)
	for i := range 30 {
		c.put(fmt.Sprint(prefix, i), prefix)
	}
	for _, limit := range []int{3, 6, 1000} {
		to.full = func() bool { return len(to.files) > limit }
		_, err := Take(t.Context(), c, to, o)
		require.Equal(t, limit < 1000, errors.Is(err, target.ErrFull), err)
		for name, b := range to.files {
			require.NotContains(t, string(b), prefix, name)
			require.NotContains(t, string(b), base64.StdEncoding.EncodeToString([]byte(prefix)), name)
			require.False(t, bytes.Contains(b, []byte{0x28, 0xb5, 0x2f, 0xfd, 0x04}), "%s has a Zstandard frame", name)
			require.NotContains(t, string(b), `"format":1`, "earlier releases must refuse it")
		}
	}
	to.full = nil
	c.put("new", "1")
	o.Keep.Last = 1
	taken, err := Take(t.Context(), c, to, o)
	require.NoError(t, err)
	require.Equal(t, "incremental", taken.Kind, "without the secret key")
	require.Equal(t, 1, taken.Deleted)

	into, restore := newModel("source", 3, 1), restoringAll()
	_, err = readback.Restore(t.Context(), into, to, restore)
	require.ErrorContains(t, err, public.Names()[0])
	restore.SecretKeys = secret
	_, err = readback.Restore(t.Context(), into, to, restore)
	require.NoError(t, err)
	require.Equal(t, c.values(), into.values())

	infos, err := readback.Verify(t.Context(), to, quiet)
	require.NoError(t, err)
	require.Equal(t, archive.Complete, infos[0].State)
	corrupt(to, taken.Manifest.Files[0].Name)
	infos, err = readback.Verify(t.Context(), to, quiet)
	require.NoError(t, err)
	require.Equal(t, archive.Damaged, infos[0].State, "without the secret key")
}

func TestChangeOfEncryption(t *testing.T) {
	c, to := backedUp(t)
	o := taking()
	o.PublicKeys, _ = testKeys(t)
	taken, err := Take(t.Context(), c, to, o)
	require.NoError(t, err)
	require.Equal(t, "full", taken.Kind)
	o = taking()
	_, err = Take(t.Context(), c, to, o)
	require.ErrorContains(t, err, "--no-encryption", "a forgotten flag must not store values in the clear")
	o.AllowUnencrypted = true
	taken, err = Take(t.Context(), c, to, o)
	require.NoError(t, err)
	require.Equal(t, "full", taken.Kind)
}
