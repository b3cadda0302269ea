package redis

import (
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// isSplittable reports whether a task may run in pieces if it exceeds a transaction. Programs give these commands thousands
// of keys, and do not depend on their atomicity at that size.
func isSplittable(t *task) bool {
	if s := t.singleKeyCommand(); s != nil && len(s.keyAccesses) > 1 {
		switch s.name {
		case "mget", "exists", "touch", "del", "unlink":
			return true
		}
	}
	return false
}

// executeInChunks runs a splittable task. It runs as one piece if it fits a transaction.
func (s *Server) executeInChunks(t *task) {
	whole := t.steps[0]
	t.memory = &core.MemoryCharge{Memory: s.AnswerMemory, Caller: t.caller}
	var total resp.Value
	size, done, bytes := min(len(whole.keyAccesses), client.MaxAtomicOps), 0, 0
	for done < len(whole.keyAccesses) {
		end := min(done+size, len(whole.keyAccesses))
		part := whole
		part.args, part.keyAccesses = append([]string{whole.name}, whole.args[1+done:1+end]...), whole.keyAccesses[done:end]
		piece := &task{steps: []step{part}, keyAccesses: part.keyAccesses, mayWrite: t.mayWrite, caller: t.caller, memory: t.memory}
		piece.turn = t.turn
		err := s.executeTasks([]*task{piece})
		if isLimitError(err) && size > 1 { // the values are too large together
			size /= 2
			continue
		}
		t.chargedBytes, bytes = t.chargedBytes+piece.chargedBytes, bytes+piece.answer.Size()
		switch {
		case err != nil && t.mayWrite && total.Int > 0:
			err = kverr.Newf(kverr.OutcomeUnknown, "only some keys were deleted, so send the command again: %s", kverr.As(err).Message)
		case err == nil && bytes > s.answerByteLimit():
			err = s.answerTooLarge()
		}
		if err != nil {
			t.fail(err)
			return
		}
		total.Kind, total.Int, total.Items = piece.answer.Kind, total.Int+piece.answer.Int, append(total.Items, piece.answer.Items...)
		done = end
	}
	if size < len(whole.keyAccesses) {
		s.metrics.splitCommands.Inc()
	}
	t.answer = total
}
