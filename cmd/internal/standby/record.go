package standby

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/ownkeys"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// The record says which state the keys have. It is a key itself, so it survives what they survive. But each partition can go back in
// time alone. So the last write of each round to a partition is a stamp, and the record has the round of each partition's stamp.
//
// A stamp has its round in its key, and its write deletes the stamps that the applier knows. If a partition goes back, an older stamp
// returns. No later write hides that, even if the applier has not noticed yet. For a partition that goes back before its first stamp,
// the stamp of round 0 does the same: a load writes it once, and it stays.
const recordKey = ownkeys.StandbyPrefix + "record"

type progress = kringv1.StandbyProgress

// stampPrefixes returns the beginning of the stamps' keys for each partition.
func stampPrefixes(partitions uint32) []string {
	prefixes := make([]string, partitions)
	for tag, missing := 0, partitions; missing > 0; tag++ {
		prefix := fmt.Sprintf("%s{%d}", ownkeys.StandbyPrefix, tag)
		if id := ring.PartitionOf([]byte(prefix), partitions); prefixes[id] == "" {
			prefixes[id], missing = prefix, missing-1
		}
	}
	return prefixes
}

func stampKey(prefix string, round uint64) []byte {
	return strconv.AppendUint([]byte(prefix), round, 10)
}

// storedState is what the keys of a standby say about themselves.
type storedState struct {
	record          *kringv1.StandbyRecord // nil: there is none
	stampRounds     [][]uint64             // the rounds of the stamps in each partition
	hasInitialStamp []bool                 // the partition has the stamp of round 0, which is not in stampRounds
	stamps          []*progress
}

// standbyIdentity tells the records of a standby from those that an older applier has copied from its source.
type standbyIdentity struct {
	cluster string
	source  string // empty: not known
}

// owns reports whether this standby has written a record or a stamp. Older releases name no cluster, but a standby never changes its source.
func (i standbyIdentity) owns(r *kringv1.StandbyRecord) bool {
	if r.GetClusterId() != "" {
		return r.GetClusterId() == i.cluster
	}
	source := r.GetProgress().GetSource()
	return i.source == "" || source == "" || source == i.source
}

func parseStoredState(keys []*record, partitions uint32, own standbyIdentity) (*storedState, error) {
	e := &storedState{stampRounds: make([][]uint64, partitions), hasInitialStamp: make([]bool, partitions)}
	for _, key := range keys {
		r := new(kringv1.StandbyRecord)
		if err := proto.Unmarshal(key.GetValue(), r); err != nil {
			return nil, fmt.Errorf("the key %q holds no record of a standby: %w", key.GetKey(), err)
		}
		if !own.owns(r) {
			continue
		}
		if string(key.GetKey()) == recordKey {
			e.record = r
			continue
		}
		switch id, round := ring.PartitionOf(key.GetKey(), partitions), r.GetProgress().GetRound(); {
		case !bytes.HasSuffix(key.GetKey(), stampKey("}", round)):
		case round == 0:
			e.hasInitialStamp[id] = true
		default:
			e.stampRounds[id], e.stamps = append(e.stampRounds[id], round), append(e.stamps, r.GetProgress())
		}
	}
	if e.record != nil && (e.record.Progress == nil || len(e.record.Stamps) != int(partitions)) {
		return nil, fmt.Errorf("the record of this standby is not that of %d partitions", partitions)
	}
	return e, nil
}

// reconciledProgress is the state of the keys.
type reconciledProgress struct {
	*progress
	minLoadMoment int64  // some keys are of this moment, so no load may begin before it
	reloadReason  string // why all keys must be written again; empty: the progress holds
}

// reconcile compares the stored state with the progress that the coordinators or this process have recorded.
// The keys take precedence.
func (ss *storedState) reconcile(noted *progress, s *kringv1.FenceState) reconciledProgress {
	v := reconciledProgress{progress: proto.CloneOf(cmp.Or(ss.record.GetProgress(), noted))}
	newest := noted // an applier of an older release advances without a new round
	v.minLoadMoment = v.MomentUnixMillis
	if noted.GetRound() == v.Round {
		v.minLoadMoment = max(v.minLoadMoment, noted.GetMomentUnixMillis())
	}
	for _, stamp := range ss.stamps {
		v.minLoadMoment, v.Source = max(v.minLoadMoment, stamp.GetMomentUnixMillis()), cmp.Or(v.Source, stamp.GetSource())
		if stamp.GetRound() > max(newest.GetRound(), v.Round) {
			newest = stamp
		}
	}
	v.reloadReason = ss.lossReason(noted, s)
	recordIsCurrent := ss.record != nil && newest.GetRound() >= v.Round
	if v.reloadReason == "" && recordIsCurrent && !v.extendTo(newest) {
		v.reloadReason = "its keys have gone back to another load"
	}
	if v.reloadReason != "" {
		v.Applied, v.Applying, v.Load, v.SourceReadOnly, v.MomentUnixMillis = nil, nil, nil, false, v.minLoadMoment
	}
	v.Round = max(v.Round, newest.GetRound())
	return v
}

// lossReason returns why the keys may lack a write that their record counts.
func (ss *storedState) lossReason(noted *progress, s *kringv1.FenceState) string {
	switch {
	case ss.record == nil && (noted.GetRound() > 0 || len(ss.stamps) > 0):
		return "its keys have lost their record"
	case s.GetStandby().GetLost() && (ss.record == nil || slices.Contains(ss.record.GetStamps(), 0)):
		return "a recovery may have dropped writes"
	case s.GetTokensUnixMillis() < ss.record.GetTokensUnixMillis():
		return "its tokens have gone back in time"
	}
	for id, round := range ss.record.GetStamps() {
		reachedRound := ss.hasInitialStamp[id] && len(ss.stampRounds[id]) > 0 && slices.Min(ss.stampRounds[id]) >= round
		if round > 0 && !reachedRound {
			return fmt.Sprintf("partition %d has gone back in time", id)
		}
	}
	return ""
}

// extendTo takes account of a progress that is not older than the record, which may have gone back. The keys may have changes up to
// there. It returns false if the segments cannot make up for that.
func (p *reconciledProgress) extendTo(later *progress) bool {
	if later.GetApplied() == nil || p.Applied == nil {
		// Only a first load is known by its backup. Later ones may include segments, and delete keys by the positions at their beginning.
		sameFirst := later.GetLoad().GetFirst() && p.Load.GetFirst()
		bothLoad := later.GetLoad() != nil && p.Load != nil
		sameBackup := bothLoad && later.GetLoad().GetBackupUnixMillis() == p.Load.GetBackupUnixMillis()
		return sameBackup && (sameFirst || later.GetRound() == p.Round)
	}
	if furthest := cmp.Or(later.GetApplying(), later.GetApplied()); !proto.Equal(furthest, p.Applied) {
		p.Applying = furthest
	}
	return true
}
