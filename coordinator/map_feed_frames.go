package coordinator

import (
	"fmt"

	"google.golang.org/grpc/mem"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/ringpb"
)

// maxCachedFrames is how many frames the feed keeps for one version of the partition map. Watchers hold only a few versions,
// most of them the previous one.
const maxCachedFrames = 16

// frame is an encoded answer of WatchRing. All watchers that hold the same version get the same bytes. So a thousand
// watchers cost one encoding and no more memory than one. A frame is never modified and belongs to no pool.
type frame struct {
	encoded mem.BufferSlice
	version uint64 // the version that it leads to
}

// frameKey distinguishes the answers that lead to one version.
type frameKey struct {
	fromVersion uint64 // the version that the watcher holds
	hasVersion  bool   // false: the watcher holds nothing, and fromVersion is ignored
	leader      string
}

// frame returns the answer that brings a watcher to the newest partition map: the changes since its version, or the
// whole map.
func (f *mapFeed) frame(key frameKey) (frame, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if known, ok := f.frames[key]; ok {
		return known, nil
	}
	t := f.current.Load()
	resp := &kringv1.WatchRingResponse{LeaderId: key.leader}
	change, ok := f.changesSince(key.fromVersion)
	switch {
	case key.hasVersion && key.fromVersion == t.Version: // nothing is new
	case key.hasVersion && ok:
		resp.Update = &kringv1.WatchRingResponse_Change{Change: ringpb.FromChange(&change)}
	default:
		resp.Update = &kringv1.WatchRingResponse_Table{Table: ringpb.FromTable(t)}
	}
	made, err := encodeFrame(resp)
	made.version = t.Version
	if err == nil && len(f.frames) < maxCachedFrames {
		f.frames[key] = made
	}
	return made, err
}

// encodeFrame does not use gRPC's buffer pool. The first stream that has sent the bytes would return them to the pool.
func encodeFrame(resp *kringv1.WatchRingResponse) (frame, error) {
	b := make([]byte, resp.SizeVT())
	if _, err := resp.MarshalToSizedBufferVT(b); err != nil {
		return frame{}, fmt.Errorf("coordinator: encode the partition map: %w", err)
	}
	return frame{encoded: mem.BufferSlice{mem.SliceBuffer(b)}}, nil
}
