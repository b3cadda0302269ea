package archive

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNewestOfASeriesGoesByNumber(t *testing.T) {
	files := Listing{"writer": 1, "writer-9": 1, "writer-10": 1, "writer-011": 1, "writer-12.tmp": 1, "streamer-20": 1}
	require.Equal(t, SeriesFile{FileSeries: ClaimFiles, Number: 10, Exists: true}, ClaimFiles.Newest(files))
	require.Equal(t, SeriesFile{FileSeries: CheckpointFiles}, CheckpointFiles.Newest(files))
}

func TestFoldersOfAListing(t *testing.T) {
	pruned, empty := NewFolderID(), NewFolderID()
	afterPruned := Folder{ID: NewFolderID(), Parent: pruned, ParentSegments: 3}
	afterEmpty := Folder{ID: NewFolderID(), Parent: empty}
	files := Listing{afterEmpty.MarkerName(): 0, afterPruned.MarkerName(): 0, afterPruned.MarkerName() + ".tmp": 0}
	require.Equal(t, []Folder{afterPruned, afterEmpty}, files.Folders())
	require.Equal(t, map[string]bool{pruned: false, empty: true, afterPruned.ID: true, afterEmpty.ID: true}, files.UnprunedFolders())
}
