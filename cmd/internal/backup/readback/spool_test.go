package readback

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/crypt"
)

func TestSpoolOfAnEncryptedBackupIsEncrypted(t *testing.T) {
	s, err := newSpool(&archive.Manifest{PublicKeys: []string{"any"}, Partitions: make([]archive.Position, 1)}, 1)
	require.NoError(t, err)
	require.NoError(t, s.add(0, &record{Key: []byte("confidential")}))
	b := make([]byte, s.files[0].size)
	_, err = s.files[0].ReadAt(b, 0)
	require.NoError(t, err)
	require.True(t, crypt.IsEncrypted(b))
	require.NoError(t, s.close())
}
