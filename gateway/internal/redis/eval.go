package redis

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/gateway/internal/redis/script"
	"github.com/kringdb/kring/internal/glob"
	"github.com/kringdb/kring/proto/kverr"
)

// evalForm describes EVAL or one of its relatives.
type evalForm struct{ bySHA, readOnly bool }

var evalForms = map[string]*evalForm{
	"eval": {}, "eval_ro": {readOnly: true}, "evalsha": {bySHA: true}, "evalsha_ro": {bySHA: true, readOnly: true},
}

// scriptArguments returns KEYS and ARGV of a step that has passed declareKeys.
func (s *step) scriptArguments() (keys, args []string) {
	n, _ := resp.ParseInt(s.args[2])
	return s.args[3 : 3+n], s.args[3+n:]
}

// declareKeys records the keys of a script, so that the attempt reads them in one request and takes their turn.
// Scripts also pass channels and prefixes as keys. So a key that the caller cannot use is only an error when a command
// uses it.
func (s *step) declareKeys() resp.Value {
	switch n, ok := resp.ParseInt(s.args[2]); {
	case !ok:
		return errNotInt
	case n < 0:
		return resp.Error("ERR Number of keys can't be negative")
	case n > int64(len(s.args)-3):
		return resp.Error("ERR Number of keys can't be greater than number of args")
	}
	keys, _ := s.scriptArguments()
	for _, key := range keys {
		if u, err := authorizeKey(key, command.ReadsMeta|command.ReadsValue, s.db, s.rights); err == nil {
			s.keyAccesses = append(s.keyAccesses, u)
		}
	}
	return resp.Null
}

// runScript runs a script. After an ordinary error, its earlier writes stay, as in Redis. After a limit, none does.
func (at *attempt) runScript(t *task, s *step) (resp.Value, error) {
	h := &scriptHost{at: at, task: t, step: s, db: s.db}
	s.scriptWrites = nil
	keys, args := s.scriptArguments()
	answer, err := s.script.Run(h, keys, args)
	at.memory.TryAdd(min(answer.Size()-h.chargedBytes, 0)) // only the answer remains of the script's own memory
	if errors.Is(err, script.ErrOutOfTime) {
		return resp.Null, at.deadlineError(err)
	}
	if err == nil && h.lastLimitErr != nil && answer.IsError() && strings.Contains(answer.Text, h.lastLimitErr.message) {
		return resp.Null, h.lastLimitErr
	}
	return answer, err
}

// scriptHost runs the commands of a script in an attempt.
type scriptHost struct {
	at           *attempt
	task         *task
	step         *step
	chargedBytes int             // bytes of the interpreter
	db           layout.Database // SELECT changes it for the script only
	lastLimitErr *limitError     // the last one that the script was given to catch
}

func (h *scriptHost) ChargeMemory(bytes int) error {
	err := h.at.chargeMemory(bytes)
	if err == nil {
		h.chargedBytes += bytes
	}
	return err
}

func (h *scriptHost) ChargeSteps(steps int) error {
	if time.Now().After(h.at.timeLimit.deadline) {
		return script.ErrOutOfTime
	}
	return h.at.chargeCPU(steps)
}

func (h *scriptHost) Call(args []string) (resp.Value, error) {
	answer, err := h.runCommand(args)
	if limit, ok := errors.AsType[*limitError](err); ok && (!limit.wholeAttempt || !h.at.hasManyTasks) {
		h.lastLimitErr = limit
		return errorAnswer(err), nil
	}
	return answer, err
}

func (h *scriptHost) runCommand(args []string) (resp.Value, error) {
	// A script can repeat one string in any number of arguments. They count as if a client had sent them.
	bytes := argsBytes(args)
	if most := h.at.commandByteLimit(); bytes > most {
		return resp.Null, commandTooLarge(most)
	}
	if err := h.at.chargeWriteBytes(bytes); err != nil {
		return resp.Null, err
	}
	verb, rights := lookupCommand(args[0]), h.step.rights
	switch {
	case verb == nil:
		return resp.Errorf("ERR Unknown Redis command called from script: Kring does not serve '%.128s'", args[0]), nil
	case !command.MatchesArity(verb.arity, len(args)):
		return resp.Error("ERR Wrong number of args calling Redis command from script"), nil
	case verb.name == "select":
		db, answer := parseDatabase(args[1])
		if !answer.IsError() {
			h.db = db
		}
		return answer, nil
	case !h.step.mayWrite() && (verb.name == "publish" || verb.spec != nil && verb.spec.Writes()):
		return resp.Error("ERR Write commands are not allowed from read-only scripts."), nil
	case verb.name == "publish":
		if err := rights.Write(resp.Bytes(args[1])); err != nil {
			return errorAnswer(err), nil
		}
		return h.at.publish(h.task, args)
	case verb.attemptHandler != nil:
		return verb.attemptHandler(h.at, h.task, args)
	case verb.name == "keys" || verb.name == "scan":
		return h.listKeys(args)
	case verb.flags&flagWholeDatabase != 0:
		return resp.Null, limitErrorf("Kring cannot run %s atomically with other commands: send it outside the script", strings.ToUpper(verb.name))
	case verb.spec != nil && verb.spec.Blocks && verb.name[0] == 'b' && !strings.HasSuffix(verb.name, "mpop"):
		return resp.Error("ERR This Redis command is not allowed from script"), nil
	case verb.spec != nil && command.ReadsWithBlock(verb.name, args):
		return resp.Errorf("ERR %s command is not allowed with BLOCK option from scripts", verb.name), nil
	case verb.spec == nil:
		return resp.Errorf("ERR This Redis command is not allowed from script: Kring cannot run %s atomically with other commands",
			strings.ToUpper(verb.name)), nil
	}
	uses, err := authorizeKeys(verb.spec, args, h.db, rights)
	switch {
	case isLimitError(err):
		return resp.Null, err
	case err != nil:
		return errorAnswer(err), nil
	}
	h.recordAuditedWrites(verb.name, uses)
	result, err := h.at.applyCommand(operation{verb.spec, args, h.db, rights, uses}, nil)
	return result.Answer, err
}

// listKeys runs KEYS or SCAN. They show the script's own changes, but other writers can add and delete keys until the script commits.
func (h *scriptHost) listKeys(args []string) (resp.Value, error) {
	o, refusal := command.ScanOptions{Pattern: args[1]}, command.CheckPattern(args[1])
	isScan := strings.EqualFold(args[0], "scan")
	if isScan {
		o, refusal = command.ParseScan(args[1:], true)
	}
	if refusal.IsError() {
		return refusal, nil
	}
	var next uint64
	var err error
	h.at.releaseCPU()
	m, used := h.at.newMatches(h.db, o.Pattern, h.at.memory.TryAdd), h.at.memoryUsed()
	defer func() { h.at.memory.TryAdd(used - h.at.memoryUsed()) }() // the script counts its own copy
	if isScan {
		next, err = h.at.scanPage(h.at.ctx, o, h.step.rights, m)
	} else {
		err = h.at.listAll(h.at.ctx, h.step.rights, m)
	}
	if code := kverr.CodeOf(err); code == kverr.Forbidden || code == kverr.BadRequest {
		return errorAnswer(err), nil
	} else if err != nil {
		return resp.Null, asReadError(err)
	}
	keys := slices.DeleteFunc(m.keys, func(key string) bool {
		s := h.at.keyStates[h.db.StoredKey(key)]
		return s != nil && s.changed && (s.entry == nil || next == 0)
	})
	for stored, s := range h.at.keyStates {
		key, ok := strings.CutPrefix(stored, string(h.db))
		if ok && next == 0 && s.changed && s.entry != nil && (h.db != "" || !strings.HasPrefix(key, layout.ReservedPrefix)) &&
			glob.Match(o.Pattern, key) && (o.Type == "" || o.Type == s.entry.Type.String()) {
			keys = append(keys, key)
		}
	}
	if isScan {
		return resp.Array(resp.Bulk(strconv.FormatUint(next, 10)), resp.Bulks(keys)), nil
	}
	return resp.Bulks(keys), nil
}
