package client

import (
	"bytes"
	"context"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// A node returns one key for each folder. The scan merges these like other keys, and turns the first into the folder.

func (c *Client) checkSeparator(r *Range) error {
	if len(r.Separator) > 0 && r.Frozen != 0 {
		return kverr.New(kverr.BadRequest, "a frozen state has no folders: leave out the separator")
	}
	return nil
}

// countKeysAndFolders counts keys and folders. It must list them, because several nodes can have the same folder.
func (c *Client) countKeysAndFolders(ctx context.Context, r Range) (count uint64, _ error) {
	r.Limit, r.Values = 0, false
	for _, err := range c.Scan(ctx, r) {
		if err != nil {
			return 0, err
		}
		count++
	}
	return count, nil
}

// itemOrFolder returns a key, or the folder for which it stands.
func (s *scan) itemOrFolder(m *kringv1.ScanResponse_Item) Item {
	if name := s.folders.Of(m.GetKey()); name != nil {
		return Item{Key: bytes.Clone(name), Folder: true}
	}
	return itemOf(m)
}

// dropFolderOf removes the folder of the key that was just taken from the other sources.
func (s *scan) dropFolderOf(key []byte) {
	name := s.folders.Of(key)
	if name == nil {
		return
	}
	for _, src := range s.sources {
		if len(src.items) > 0 && bytes.HasPrefix(src.items[0].GetKey(), name) {
			src.items = src.items[1:]
		}
	}
}
