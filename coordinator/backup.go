package coordinator

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/knob"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// A backup is a file with these parts:
//
//   - the magic line;
//   - the length of the header: 4 bytes, little endian;
//   - the header, a BackupHeader;
//   - the state, a CoordinatorSnapshot whose length is in the header;
//   - the SHA-256 of everything before it.
const (
	backupMagic      = "kring-coordinators-backup 1\n"
	maxBackupHeader  = 64 << 10
	backupChunkBytes = 256 << 10
	maxBackupBytes   = len(backupMagic) + 4 + maxBackupHeader + state.MaxSnapshotBytes + sha256.Size
)

// encodeBackup encodes a backup. It sets the fields of the header that follow from the state.
func encodeBackup(header *kringv1.BackupHeader, s *state.State) ([]byte, error) {
	encoded, err := state.Encode(s)
	if err != nil {
		return nil, err
	}
	header.ClusterId, header.TableVersion = s.Table.Settings.ClusterID, s.Table.Version
	header.Partitions, header.Nodes, header.StateBytes = uint32(len(s.Table.Partitions)), uint32(len(s.Table.Members)), uint64(len(encoded))
	head, err := proto.Marshal(header)
	if err != nil {
		return nil, err
	}
	if len(head) > maxBackupHeader || len(encoded) > state.MaxSnapshotBytes {
		return nil, fmt.Errorf("coordinator: backup of %d and %d bytes: too much", len(head), len(encoded))
	}
	b := binary.LittleEndian.AppendUint32([]byte(backupMagic), uint32(len(head)))
	b = append(append(b, head...), encoded...)
	sum := sha256.Sum256(b)
	return append(b, sum[:]...), nil
}

// decodeBackup decodes a backup. It refuses one that is incomplete or damaged.
func decodeBackup(b []byte) (*kringv1.BackupHeader, *state.State, error) {
	rest, ok := bytes.CutPrefix(b, []byte(backupMagic))
	if !ok {
		return nil, nil, errors.New("coordinator: this is no backup of coordinators, or one of another release")
	}
	if len(rest) < 4+sha256.Size {
		return nil, nil, errors.New("coordinator: the backup is cut short")
	}
	sum := sha256.Sum256(b[:len(b)-sha256.Size])
	if !bytes.Equal(sum[:], b[len(b)-sha256.Size:]) {
		return nil, nil, errors.New("coordinator: the backup is damaged or cut short: its checksum does not match")
	}
	size := uint64(binary.LittleEndian.Uint32(rest))
	body := rest[4 : len(rest)-sha256.Size]
	var header kringv1.BackupHeader
	if size > uint64(len(body)) {
		return nil, nil, errors.New("coordinator: the backup is malformed: its header is longer than all of it")
	}
	if err := proto.Unmarshal(body[:size], &header); err != nil {
		return nil, nil, fmt.Errorf("coordinator: header of the backup: %w", err)
	}
	if header.GetStateBytes() != uint64(len(body))-size {
		return nil, nil, fmt.Errorf("coordinator: the backup is malformed: %d bytes of state, its header says %d", uint64(len(body))-size,
			header.GetStateBytes())
	}
	s, err := state.Decode(body[size:])
	return &header, s, err
}

// ReadBackup reads and checks a backup. It returns the header and the whole file.
func ReadBackup(r io.Reader) (*kringv1.BackupHeader, []byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, int64(maxBackupBytes)+1))
	if err != nil {
		return nil, nil, fmt.Errorf("coordinator: backup: %w", err)
	}
	if len(b) > maxBackupBytes {
		return nil, nil, fmt.Errorf("coordinator: backup of more than %d bytes", maxBackupBytes)
	}
	header, _, err := decodeBackup(b)
	return header, b, err
}

// Backup streams a backup of the leader's state. Other coordinators relay it from the leader.
func (s server) Backup(_ *kringv1.BackupRequest, stream grpc.ServerStreamingServer[kringv1.BackupResponse]) error {
	ctx := stream.Context()
	if !s.consensus.Leading() {
		return s.relayBackup(ctx, stream)
	}
	b, err := s.createBackup()
	if err != nil {
		return err
	}
	for len(b) > 0 {
		n := min(knob.Value("coordinator.backup-chunk", backupChunkBytes), len(b))
		knob.MarkIf("coordinator.backup-chunk", n < len(b))
		if err := stream.Send(&kringv1.BackupResponse{Data: b[:n]}); err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

func (s server) relayBackup(ctx context.Context, stream grpc.ServerStreamingServer[kringv1.BackupResponse]) error {
	if isForwarded(ctx) {
		return kverr.Retry(kverr.NotLeader, noLeaderRetryDelay, "this coordinator is no longer the leader: ask again")
	}
	client, err := s.leaderClient()
	if err != nil {
		return err
	}
	from, err := client.Backup(s.forwardingContext(ctx), &kringv1.BackupRequest{})
	for err == nil {
		var piece *kringv1.BackupResponse
		if piece, err = from.Recv(); err == nil {
			err = stream.Send(piece)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return kverr.FromGRPC(err)
}

// createBackup returns a backup that contains everything that was decided before the call.
func (c *Coordinator) createBackup() ([]byte, error) {
	if err := c.checkCanPropose(); err != nil {
		return nil, err
	}
	if err := c.consensus.Barrier(); err != nil {
		return nil, kverr.Retry(kverr.NotLeader, noLeaderRetryDelay, "this coordinator lost the leadership: ask again")
	}
	header := &kringv1.BackupHeader{
		CoordinatorId: c.cfg.ID, Release: c.cfg.Release, UnixMillis: time.Now().UnixMilli(), AppliedIndex: c.consensus.AppliedIndex(),
		Term: c.consensus.Term(),
	}
	s := c.fsm.cloneState()
	if !s.Table.Formed() {
		return nil, kverr.New(kverr.Conflict, "the cluster has not formed yet: there is nothing to back up")
	}
	b, err := encodeBackup(header, s)
	if err != nil {
		return nil, kverr.New(kverr.Internal, err.Error())
	}
	return b, nil
}
