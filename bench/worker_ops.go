package bench

import (
	"bytes"
	"cmp"
	"context"

	"github.com/kringdb/kring/proto/kverr"
)

// opResult is what a worker learns from the answers to one operation.
type opResult struct {
	value    []byte // read by OpGet, otherwise written
	version  uint64
	read     valueSizes
	missed   bool // a key was absent, and the workload deletes keys
	conflict bool // another write came between the read and the write of OpCAS
}

// callTarget carries out w.op, verifies the answers, and fills w.result.
func (w *workerState) callTarget(ctx context.Context) error {
	w.result = opResult{value: w.op.Value}
	switch op := &w.op; op.Kind {
	case OpGet:
		read, err := w.get(ctx)
		w.result.value, w.result.version = read.Value, read.Version
		return err
	case OpReadModifyWrite:
		if _, err := w.get(ctx); err != nil {
			return err
		}
		return w.write(ctx)
	case OpPut, OpInsert, OpPutTTL, OpDelete:
		return w.write(ctx)
	case OpCAS:
		return w.compareAndSwap(ctx)
	case OpIncr:
		return w.increment(ctx)
	case OpScan, OpList:
		return w.list(ctx)
	case OpBatchGet, OpBatchPut:
		return w.batch(ctx)
	case OpTransfer, OpPutAll:
		return w.transact(ctx)
	default:
		return w.unsupported()
	}
}

func (w *workerState) unsupported() error {
	name := w.runner.config.Target.Describe().Name
	return kverr.Newf(kverr.BadRequest, "target %q does not have the operation %v", name, w.op.Kind)
}

// tracksVersions reports whether the answers to w.op are compared with earlier ones.
func (w *workerState) tracksVersions() bool { return w.op.set != nil && w.runner.tracksVersions }

// minVersion returns keyHistory.minVersion. Call it before the request is sent.
func (w *workerState) minVersion(number uint64) uint64 {
	if !w.tracksVersions() {
		return 0
	}
	return w.op.set.history.minVersion(number)
}

// recordWrite records the version of an acknowledged write, which must be above minVersion.
func (w *workerState) recordWrite(key []byte, number, minVersion, version uint64) error {
	if !w.tracksVersions() || version == 0 {
		return nil
	}
	w.op.set.history.recordWrite(number, version, 0)
	if version <= minVersion {
		return outdatedVersionError(key, version, minVersion)
	}
	return nil
}

func outdatedVersionError(key []byte, version, minVersion uint64) error {
	return kverr.Newf(kverr.Corrupt, "key %q: version %d, after %d was acknowledged", key, version, minVersion)
}

// checkValue verifies a value that the target has returned, and records its size.
func (w *workerState) checkValue(key, value []byte) error {
	w.result.read.add(len(value))
	if c := &w.runner.config; !c.Unverified {
		return c.Workload.Check(key, value)
	}
	return nil
}

// checkAbsence classifies the absence of a key. A workload that deletes keys must expect that for each of them, because
// other generators may run it too. what precedes the key with this number in the error.
func (w *workerState) checkAbsence(what string, number uint64) error {
	set := w.op.set
	switch {
	case set == nil:
	case set.Deletes():
		w.result.missed = true
		return nil
	case set.isComplete && !w.runner.config.Unverified:
		return kverr.Newf(kverr.Corrupt, "%s %q existed, and is absent now; if a TTL or another program removes "+
			"these keys, choose another --key-prefix", what, set.keys.Append(nil, number))
	}
	return kverr.New(kverr.NotFound, "")
}

// checkRead verifies the answer to the read of one key.
func (w *workerState) checkRead(key []byte, number, minVersion uint64, read Read, err error) error {
	if kverr.CodeOf(err) == kverr.NotFound {
		return w.checkAbsence("key", number)
	}
	if err != nil {
		return err
	}
	if err := w.checkValue(key, read.Value); err != nil {
		return err
	}
	if read.Version != 0 && read.Version < minVersion {
		return outdatedVersionError(key, read.Version, minVersion)
	}
	return nil
}

func (w *workerState) get(ctx context.Context) (Read, error) {
	op := &w.op
	minVersion := w.minVersion(op.number)
	read, err := w.runner.config.Target.Get(ctx, op.Key, w.buffer)
	if cap(w.buffer) < len(read.Value) {
		w.buffer = make([]byte, 0, 2*len(read.Value))
	}
	return read, w.checkRead(op.Key, op.number, minVersion, read, err)
}

// write carries out a put or a delete of one key.
func (w *workerState) write(ctx context.Context) (err error) {
	target, op := w.runner.config.Target, &w.op
	minVersion := w.minVersion(op.number)
	var version uint64
	switch {
	case op.Kind == OpDelete:
		version, err = target.Delete(ctx, op.Key)
	case op.Kind == OpPutTTL:
		t, ok := target.(expiringWriter)
		if !ok {
			return w.unsupported()
		}
		version, err = t.putWithTTL(ctx, op.Key, op.Value, op.ttl)
	case op.ifAbsent:
		version, err = target.CompareAndSwap(ctx, op.Key, op.Value, 0)
	default:
		version, err = target.Put(ctx, op.Key, op.Value)
	}
	w.result.version = version
	if err != nil {
		return err
	}
	return w.recordWrite(op.Key, op.number, minVersion, version)
}

// compareAndSwap reads the key, and writes it if it still has that version. A conflict is a correct answer.
func (w *workerState) compareAndSwap(ctx context.Context) error {
	op := &w.op
	read, err := w.get(ctx)
	if err != nil {
		return err
	}
	minVersion := w.minVersion(op.number)
	version, err := w.runner.config.Target.CompareAndSwap(ctx, op.Key, op.Value, read.Version)
	w.result.version, w.result.conflict = version, kverr.CodeOf(err) == kverr.PreconditionFailed
	switch {
	case err != nil && !w.result.conflict:
		return err
	case !w.tracksVersions():
		return nil
	case w.result.conflict && read.Version != 0 && kverr.As(err).Version == read.Version:
		return kverr.Newf(kverr.Corrupt, "key %q: a write was refused at the version that it expected", op.Key)
	case w.result.conflict:
		return nil
	}
	swappedTwice := op.set.history.recordWrite(op.number, version, read.Version)
	if swappedTwice || read.Version != 0 && read.Version < minVersion {
		return kverr.Newf(kverr.Corrupt, "key %q: a write that expected version %d succeeded after another write",
			op.Key, read.Version)
	}
	return w.recordWrite(op.Key, op.number, max(minVersion, read.Version), version)
}

func (w *workerState) increment(ctx context.Context) error {
	c, op := &w.runner.config, &w.op
	t, ok := c.Target.(Incrementer)
	if !ok {
		return w.unsupported()
	}
	previous := w.minVersion(op.number)
	sum, version, err := t.Increment(ctx, op.Key, 1)
	w.result.version = version
	if err != nil || !w.tracksVersions() {
		return err
	}
	if sum <= int64(previous) || op.set.isComplete && !isCounterValue(op.Key, uint64(sum-1)) {
		return kverr.Newf(kverr.Corrupt, "counter %q: an increment returned %d, which does not follow its last value",
			op.Key, sum)
	}
	op.set.history.recordWrite(op.number, uint64(sum), 0)
	return nil
}

// list verifies the order, the completeness and the values of a listing. Keys of other programs only count towards
// its limit.
func (w *workerState) list(ctx context.Context) error {
	target, op := w.runner.config.Target, &w.op
	if t, ok := target.(Scanner); ok && op.Listing.Prefix == nil && !op.Listing.Values {
		keys, err := t.Scan(ctx, op.Key, op.Listing.Limit)
		if err == nil && keys == 0 { // an empty listing is fast, and says nothing about the workload
			return kverr.Newf(kverr.NotFound, "no key follows %q", op.Key)
		}
		return err
	}
	t, ok := target.(Lister)
	if !ok || op.set == nil {
		return w.unsupported()
	}
	own, next, listed := KeyRange{Prefix: op.set.keys.Prefix}, op.number, 0
	skipTo := func(number uint64) error { // failed inserts leave gaps after the loaded keys
		if next >= min(number, op.set.keys.Count) {
			return nil
		}
		if err := w.checkAbsence("key", next); kverr.CodeOf(err) == kverr.Corrupt {
			return err
		}
		return nil // with --no-load, a listing of fewer keys is still a success
	}
	w.buffer = w.buffer[:0] // the previous key
	err := t.List(ctx, op.Listing, func(key, value []byte) error {
		listed++
		beyondLimit := op.Listing.Limit > 0 && listed > op.Listing.Limit
		if beyondLimit || !op.Listing.contains(key) || bytes.Compare(key, w.buffer) <= 0 {
			return kverr.Newf(kverr.Corrupt, "the listing from %q has a key out of order or out of range", op.Key)
		}
		w.buffer = append(w.buffer[:0], key...)
		number, ok := own.parseKeyNumber(key)
		if !ok {
			return nil
		}
		if err := skipTo(number); err != nil {
			return err
		}
		next = number + 1
		// Only a workload that inserts has checked who wrote the later keys.
		if op.Listing.Values && (number < op.set.keys.Count || op.set.hasOpKind(OpInsert)) {
			return w.checkValue(key, value)
		}
		return nil
	})
	switch {
	case err != nil, listed > 0 && listed == op.Listing.Limit:
		return err
	case listed == 0:
		return w.checkAbsence("key", op.number)
	case op.Listing.Prefix != nil:
		return skipTo(op.number + keysPerPrefix)
	}
	return skipTo(MaxKeys)
}

func (w *workerState) batch(ctx context.Context) error {
	op := &w.op
	t, ok := w.runner.config.Target.(batcher)
	if !ok {
		return w.unsupported()
	}
	w.minVersions = w.minVersions[:0]
	for _, number := range op.numbers {
		w.minVersions = append(w.minVersions, w.minVersion(number))
	}
	var failure error
	err := t.batch(ctx, op.Keys, op.Values, func(i int, answer Read, err error) error {
		if op.Kind == OpBatchGet {
			err = w.checkRead(op.Keys[i], op.numbers[i], w.minVersions[i], answer, err)
		} else if err == nil {
			err = w.recordWrite(op.Keys[i], op.numbers[i], w.minVersions[i], answer.Version)
		}
		if i == 0 {
			w.result.version = answer.Version
		}
		if err != nil && kverr.CodeOf(err) != kverr.Corrupt { // it must not hide a wrong answer for a later key
			failure = cmp.Or(failure, err)
			return nil
		}
		return err
	})
	return cmp.Or(err, failure)
}

func (w *workerState) transact(ctx context.Context) (err error) {
	op := &w.op
	t, ok := w.runner.config.Target.(Transactor)
	if !ok {
		return w.unsupported()
	}
	previous := w.minVersion(op.number)
	if op.Kind == OpPutAll {
		err = t.PutAll(ctx, op.Keys, op.Values)
	} else {
		err = t.Transfer(ctx, op.Keys, op.Values, w.checkValue)
	}
	if kverr.CodeOf(err) == kverr.NotFound {
		return w.checkAbsence("a key of the transaction on", op.number)
	}
	if err == nil && previous > 0 { // a transaction returns no versions, but it must have raised them
		op.set.history.recordWrite(op.number, previous+1, 0)
	}
	return err
}
