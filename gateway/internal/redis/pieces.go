package redis

import (
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
)

// divisible reports whether a task may run in pieces if it exceeds a transaction. Programs give these commands thousands
// of keys, and do not depend on their atomicity at that size.
func divisible(t *task) bool {
	if s := t.single(); s != nil && len(s.uses) > 1 {
		switch s.name {
		case "mget", "exists", "touch", "del", "unlink":
			return true
		}
	}
	return false
}

// performInPieces runs a divisible task. It runs as one piece if it fits a transaction.
func (s *Server) performInPieces(t *task) {
	whole := t.steps[0]
	t.memory = &core.Charge{Memory: s.Answers, Caller: t.caller}
	var total resp.Value
	size, done, bytes := min(len(whole.uses), s.maxKeys()), 0, 0
	for done < len(whole.uses) {
		end := min(done+size, len(whole.uses))
		part := whole
		part.args, part.uses = append([]string{whole.name}, whole.args[1+done:1+end]...), whole.uses[done:end]
		piece := &task{steps: []step{part}, uses: part.uses, writes: t.writes, caller: t.caller, memory: t.memory}
		err := s.perform([]*task{piece})
		if isLimit(err) && size > 1 { // the values are too large together
			size /= 2
			continue
		}
		t.held, bytes = t.held+piece.held, bytes+piece.answer.Size()
		switch {
		case err != nil && t.writes && total.Int > 0:
			err = kverr.Newf(kverr.OutcomeUnknown, "only some keys were deleted, so send the command again: %s", kverr.As(err).Message)
		case err == nil && bytes > s.maxAnswer():
			err = s.answerTooLarge()
		}
		if err != nil {
			t.fail(err)
			return
		}
		total.Kind, total.Int, total.Items = piece.answer.Kind, total.Int+piece.answer.Int, append(total.Items, piece.answer.Items...)
		done = end
	}
	if size < len(whole.uses) {
		s.metrics.pieces.Inc()
	}
	t.answer = total
}
