package replica

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/replayed"
	"github.com/kringdb/kring/ring"
)

// A chunk of exported request IDs is little endian. It begins with the format byte and the covered range of entries:
// from (exclusive) and through, 8 bytes each. Then come the requests: the ID in 16 bytes, seq, zeros and number
// in 8 bytes each, and existed in 1 byte. Seqs rise from chunk to chunk. A request's age counts from the import.
const (
	formatRequests      = 1
	requestHeaderBytes  = 1 + 2*8
	loggedRequestBytes  = 16 + 3*8 + 1
	requestsPerChunk    = 1024
	maxExportedRequests = 32 << 10 // 1.3 MB, because all requests travel in one message
)

var errMalformedRequests = errors.New("replica: malformed request ids")

// Requests exports what this node remembers of a partition's recent requests. The result becomes Installed.Requests on
// the node that installs a snapshot. Call Requests after the snapshot was opened. Later entries reach the other node
// through the log.
func (c *Core) Requests(id ring.PartitionID) [][]byte {
	p := c.partitions[id]
	if p == nil {
		return nil
	}
	return p.requests.export(p.lastSeq)
}

// export encodes the requests of a log that ends at entry last.
func (r *partitionRequests) export(last uint64) [][]byte {
	first, from := max(0, r.recent.len()-maxExportedRequests), r.coversAfterSeq
	if first > 0 {
		from = r.recent.at(first - 1).seq
	}
	var out [][]byte
	for i := first; i == first || i < r.recent.len(); i += requestsPerChunk {
		n := min(requestsPerChunk, r.recent.len()-i)
		b := make([]byte, 0, requestHeaderBytes+n*loggedRequestBytes)
		b = append(b, formatRequests)
		b = binary.LittleEndian.AppendUint64(b, from)
		b = binary.LittleEndian.AppendUint64(b, last)
		for j := range n {
			b = appendLoggedRequest(b, r.recent.at(i+j))
		}
		out = append(out, b)
	}
	return out
}

func appendLoggedRequest(b []byte, m *loggedRequest) []byte {
	le := binary.LittleEndian
	b = append(b, m.id[:]...)
	b = le.AppendUint64(b, m.seq)
	b = le.AppendUint64(b, 0)
	b = le.AppendUint64(b, uint64(m.incrementResult))
	existed := byte(0)
	if m.existed {
		existed = 1
	}
	return append(b, existed)
}

func decodeRequests(chunks [][]byte) (marks []loggedRequest, from, through uint64, err error) {
	le := binary.LittleEndian
	last := uint64(0)
	for i, b := range chunks {
		if len(b) < requestHeaderBytes || b[0] != formatRequests || (len(b)-requestHeaderBytes)%loggedRequestBytes != 0 {
			return nil, 0, 0, fmt.Errorf("%w: chunk of %d bytes", errMalformedRequests, len(b))
		}
		f, t := le.Uint64(b[1:]), le.Uint64(b[9:])
		if i == 0 {
			from, through = f, t
		}
		if f != from || t != through {
			return nil, 0, 0, fmt.Errorf("%w: chunks of two exports", errMalformedRequests)
		}
		for b = b[requestHeaderBytes:]; len(b) > 0; b = b[loggedRequestBytes:] {
			m := loggedRequest{
				id: entry.RequestID(b[:16]), seq: le.Uint64(b[16:]), incrementResult: int64(le.Uint64(b[32:])), existed: b[40] == 1,
			}
			if m.seq <= last || m.seq <= from || b[40] > 1 {
				return nil, 0, 0, fmt.Errorf("%w: entry %d after %d", errMalformedRequests, m.seq, last)
			}
			last = m.seq
			marks = append(marks, m)
		}
	}
	return marks, from, through, nil
}

// installFromSnapshot replaces the requests that p remembers by those that came with a snapshot up to seq. If the export does not
// reach seq or cannot be read, it covers nothing. Retries of requests up to seq then have an unknown outcome.
func (ids *requestIDs) installFromSnapshot(now Time, p *partition, seq uint64, chunks [][]byte) {
	ids.forgetAll(p, seq)
	marks, from, through, err := decodeRequests(chunks)
	if err != nil || len(chunks) == 0 || through < seq {
		return
	}
	p.requests.coversAfterSeq = min(from, seq)
	for _, m := range marks {
		if m.seq > seq {
			break // arrives through the log
		}
		m.recordedAt = now
		p.requests.recent.push(m)
		ids.count++
	}
}

const recoveryBatchEntries = 512 // entries read at a time

// recoverFromLog reads request IDs from the log after a restart. It reads those of the last Config.RequestsFor,
// counted back from the newest entry, and those of all entries that may not be committed. By their hybrid times,
// entries may be closer together than they really were. So Config.MaxRequests is a limit as well.
func (ids *requestIDs) recoverFromLog(now Time, disk Disk, p *partition, r *entry.Recovered) error {
	p.requests.coversAfterSeq = r.Trim
	horizon := uint64(0)
	if window := uint64(ids.retention.Milliseconds()); p.hybridTime>>16 > window {
		horizon = p.hybridTime>>16 - window
	}
	var chunks [][]loggedRequest // newest first
	for to := r.Last; to > r.Trim; {
		from := max(r.Trim+1, to-min(to-1, recoveryBatchEntries-1))
		requests, err := readRequests(disk, p.id, from, to)
		if err != nil {
			return err
		}
		var chunk []loggedRequest
		for i, r := range requests {
			if !r.ID.IsZero() {
				chunk = append(chunk, loggedRequest{id: r.ID, seq: from + uint64(i), recordedAt: now, incrementResult: r.Number, existed: r.Existed})
			}
		}
		old := requests[0].HybridTime>>16 < horizon
		chunks = append(chunks, chunk)
		ids.count += len(chunk)
		if to = from - 1; (old || ids.count >= ids.maxCount) && to <= r.Applied {
			p.requests.coversAfterSeq = to
			break
		}
	}
	for _, marks := range slices.Backward(chunks) {
		for _, m := range marks {
			p.requests.recent.push(m)
		}
	}
	return nil
}

// readRequests returns one request for each of the entries from..to.
func readRequests(disk Disk, id ring.PartitionID, from, to uint64) ([]replayed.Request, error) {
	requests := make([]replayed.Request, to-from+1)
	for notes, ok := disk.(replayed.Store); ok && to >= from; {
		requests[to-from], ok = notes.Replayed(id, to)
		if ok {
			to--
		}
	}
	for next := from; next <= to; {
		encoded, err := disk.Entries(id, next, to, 1<<20)
		if err != nil {
			return nil, fmt.Errorf("replica: partition %d: recent requests: %w", id, err)
		}
		for _, b := range encoded {
			if requests[next-from], err = replayed.Decode(b); err != nil {
				return nil, fmt.Errorf("replica: partition %d: entry %d: %w", id, next, err)
			}
			next++
		}
	}
	return requests, nil
}
