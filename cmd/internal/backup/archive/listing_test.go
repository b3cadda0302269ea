package archive

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNewestOfASeriesGoesByNumber(t *testing.T) {
	files := Listing{"writer": 1, "writer-9": 1, "writer-10": 1, "writer-011": 1, "writer-12.tmp": 1, "streamer-20": 1}
	require.Equal(t, Slot{Series: Claims, At: 10, Exists: true}, Claims.Newest(files))
	require.Equal(t, Slot{Series: Checkpoints}, Checkpoints.Newest(files))
}

func TestFoldersOfAListing(t *testing.T) {
	pruned, empty := NewFolderID(), NewFolderID()
	afterPruned := Folder{ID: NewFolderID(), Parent: pruned, After: 3}
	afterEmpty := Folder{ID: NewFolderID(), Parent: empty}
	files := Listing{afterEmpty.Marker(): 0, afterPruned.Marker(): 0, afterPruned.Marker() + ".tmp": 0}
	require.Equal(t, []Folder{afterPruned, afterEmpty}, files.Folders())
	require.Equal(t, map[string]bool{pruned: false, empty: true, afterPruned.ID: true, afterEmpty.ID: true}, files.LiveFolders())
}
