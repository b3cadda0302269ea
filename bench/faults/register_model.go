package faults

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// registerKind is a kind of operation on a register.
type registerKind uint8

const (
	registerGet registerKind = iota
	registerPut
	registerCAS
	registerDelete
	registerGetAndDelete // its version is that of the value
	registerGetAndTouch  // its version is the new one
)

func (k registerKind) returnsValue() bool { return k == registerGet || k >= registerGetAndDelete }

var registerKinds = [...]string{kindGet, kindPut, kindCAS, kindDelete, kindGetAndDelete, kindGetAndTouch}

func (k registerKind) String() string { return registerKinds[k] }

// registerOp is one operation on a register with its result. Each write has a unique value number.
type registerOp struct {
	client               int
	kind                 registerKind
	callTime, returnTime time.Duration
	outcome              Outcome
	value                uint64 // value written or read
	expectedVersion      uint64 // CAS: the expected version, 0 for absent
	// version is what the operation wrote or read. After a failed condition, it is the current version. 0: unknown or
	// absent.
	version         uint64
	conditionFailed bool // CAS: the condition did not hold
	keyAbsent       bool // the kinds that return a value: the key was absent
}

func (o registerOp) String() string {
	what := fmt.Sprintf("client %d %v–%v %s", o.client, o.callTime, o.returnTime, o.kind)
	switch {
	case o.keyAbsent:
		return what + " → absent"
	case o.kind.returnsValue() && o.outcome == OK:
		return fmt.Sprintf("%s → value %d at version %d", what, o.value, o.version)
	case o.kind == registerCAS && o.conditionFailed:
		return fmt.Sprintf("%s over version %d → refused, it is at %d", what, o.expectedVersion, o.version)
	case o.kind == registerCAS:
		what = fmt.Sprintf("%s over version %d", what, o.expectedVersion)
	case o.kind == registerDelete || o.kind.returnsValue():
		return fmt.Sprintf("%s → %s", what, o.outcome)
	}
	return fmt.Sprintf("%s of value %d → %s, version %d", what, o.value, o.outcome, o.version)
}

// registerState is the state of the model. It also keeps the version of an absent key, because versions never decrease.
type registerState struct {
	exists  bool
	value   uint64
	version uint64
	// versionIsLowerBound: the exact version is unknown, but it is higher than version. The value comes from a write
	// of unknown outcome.
	versionIsLowerBound bool
}

// matchVersion reports whether the register may be at version v, and returns its state in that case.
func (r registerState) matchVersion(v uint64) (registerState, bool) {
	switch {
	case !r.exists:
		return r, v == 0
	case r.versionIsLowerBound && v > r.version:
		r.version, r.versionIsLowerBound = v, false
		return r, true
	}
	return r, !r.versionIsLowerBound && v == r.version && v != 0
}

// write applies the write o to the register.
func (r registerState) write(o registerOp) (bool, registerState) {
	if o.version == 0 {
		return true, registerState{exists: true, value: o.value, version: r.version, versionIsLowerBound: true}
	}
	return o.version > r.version, registerState{exists: true, value: o.value, version: o.version}
}

func stepRegister(r registerState, o registerOp) (bool, registerState) {
	switch {
	case o.keyAbsent:
		return !r.exists, r
	case o.kind == registerDelete, o.kind == registerGetAndDelete && o.outcome == Unknown:
		return true, registerState{version: r.version}
	case o.kind == registerGetAndTouch && o.outcome == Unknown:
		r.versionIsLowerBound = r.exists
		return true, r
	case o.kind == registerCAS:
		return stepCAS(r, o)
	case o.kind == registerPut:
		return r.write(o)
	case !r.exists || r.value != o.value:
		return false, r
	case o.kind == registerGetAndTouch:
		return r.write(o)
	}
	next, ok := r.matchVersion(o.version)
	if o.kind == registerGetAndDelete {
		next = registerState{version: next.version}
	}
	return ok, next
}

func stepCAS(r registerState, o registerOp) (bool, registerState) {
	if o.conditionFailed {
		next, ok := r.matchVersion(o.version)
		return ok && o.version != o.expectedVersion, next
	}
	next, holds := r.matchVersion(o.expectedVersion)
	switch {
	case holds:
		return next.write(o)
	case o.outcome == Unknown:
		return true, r // the write was refused, and the answer was lost
	}
	return false, r
}

var registerModel = porcupine.Model{
	Init: func() any { return registerState{} },
	StepContext: func(_ context.Context, state, input, _ any) (bool, any) {
		ok, next := stepRegister(state.(registerState), input.(registerOp))
		return ok, next
	},
	Step: func(state, input, _ any) (bool, any) {
		ok, next := stepRegister(state.(registerState), input.(registerOp))
		return ok, next
	},
}

// simplifyHistory simplifies a history and keeps it equally linearizable:
//
//   - It drops failed operations, because they had no effect.
//   - A write of unknown outcome whose value was read was applied before that read ended. It has the version that
//     was read, unless a touch may have come between.
//   - It drops a write of unknown outcome that no operation can have seen. Such a write may as well have come last,
//     where it changes nothing.
//   - Other operations of unknown outcome may have been applied at any later time.
func simplifyHistory(history []registerOp) []registerOp {
	seen, written := make(map[uint64]registerOp), make(map[uint64]bool)
	hasTouch := slices.ContainsFunc(history, func(o registerOp) bool { return o.kind == registerGetAndTouch })
	for _, o := range history {
		switch {
		case o.kind.returnsValue() && o.outcome == OK && !o.keyAbsent:
			if first, ok := seen[o.value]; !ok || o.returnTime < first.returnTime {
				seen[o.value] = o
			}
			written[o.version] = true
		case o.outcome == OK && !o.conditionFailed:
			written[o.version] = true
		}
	}
	// A version may appear only in a refusal, or as the expected version of a successful compare-and-set. It then
	// belongs to a write whose value was never read.
	stray := slices.ContainsFunc(history, func(o registerOp) bool {
		swapped := o.kind == registerCAS && o.outcome == OK && !o.conditionFailed
		return o.conditionFailed && o.version != 0 && !written[o.version] || swapped && o.expectedVersion != 0 && !written[o.expectedVersion]
	})
	kept := make([]registerOp, 0, len(history))
	for _, o := range history {
		switch {
		case o.outcome == Failed && !o.conditionFailed, o.kind == registerGet && o.outcome != OK:
			continue
		case o.outcome == Unknown && (o.kind == registerDelete || o.kind.returnsValue()):
			o.returnTime = math.MaxInt64
		case o.outcome == Unknown:
			if read, ok := seen[o.value]; ok {
				o.outcome, o.version, o.returnTime = OK, read.version, read.returnTime
				if hasTouch {
					o.version = 0
				}
			} else if stray {
				o.returnTime = math.MaxInt64
			} else {
				continue
			}
		}
		kept = append(kept, o)
	}
	return kept
}

type linearizabilityResult string

const (
	linearizable    linearizabilityResult = "linearizable"
	notLinearizable linearizabilityResult = "not linearizable"
	checkTimedOut   linearizabilityResult = "not judged in time"
)

// checkLinearizable checks whether the history of one key is linearizable. The key was absent before. The check stops
// after limit.
func checkLinearizable(history []registerOp, limit time.Duration) linearizabilityResult {
	kept := simplifyHistory(history)
	operations := make([]porcupine.Operation, len(kept))
	for i, o := range kept {
		operations[i] = porcupine.Operation{ClientId: o.client, Input: o, Call: int64(o.callTime), Return: int64(o.returnTime)}
	}
	switch porcupine.CheckOperationsTimeout(registerModel, operations, limit) {
	case porcupine.Ok:
		return linearizable
	case porcupine.Illegal:
		return notLinearizable
	default:
		return checkTimedOut
	}
}

// checkVersionsIncrease compares operations of which one ended before the other began. The later one must not report a
// lower version, and a later write must not report the same version. checkVersionsIncrease returns the first pair that
// breaks this rule.
func checkVersionsIncrease(history []registerOp) (earlier, later registerOp, ok bool) {
	var told []registerOp
	for _, o := range history {
		if o.outcome == OK && !o.conditionFailed && o.version != 0 {
			told = append(told, o)
		}
	}
	byReturn := slices.Clone(told)
	slices.SortFunc(byReturn, func(a, b registerOp) int { return int(a.returnTime - b.returnTime) })
	slices.SortFunc(told, func(a, b registerOp) int { return int(a.callTime - b.callTime) })
	var newest registerOp // reported the highest version before the current operation began
	next := 0
	for _, o := range told {
		for next < len(byReturn) && byReturn[next].returnTime < o.callTime {
			if byReturn[next].version > newest.version {
				newest = byReturn[next]
			}
			next++
		}
		isNew := o.kind != registerGet && o.kind != registerGetAndDelete
		if o.version < newest.version || o.version == newest.version && isNew {
			return newest, o, false
		}
	}
	return registerOp{}, registerOp{}, true
}
