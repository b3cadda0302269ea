package redis

import (
	"errors"
	"fmt"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/gateway/internal/redis/script"
	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/proto/kverr"
)

var (
	errSyntax = resp.Error("ERR syntax error")
	errNotInt = resp.Error("ERR value is not an integer or out of range")
)

// errConflict says that a key has changed since an attempt read it. Nothing was written.
var errConflict = kverr.New(kverr.Unavailable, "other writers changed the keys during every try: nothing was written, so try again")

var errStopping = kverr.New(kverr.Unavailable, "the gateway is stopping: nothing was written, so try again")

var errWaitedTooLong = kverr.New(kverr.Unavailable, "the commands have spent their time waiting for the cluster: nothing was written, so try again")

// limitError says that a task is too large. Nothing of the task is written.
type limitError struct {
	message string
	// wholeAttempt says that the limit is that of a whole transaction. The task may fit in an attempt of its own.
	wholeAttempt bool
}

func (e *limitError) Error() string { return e.message }

func limitErrorf(format string, args ...any) *limitError {
	return &limitError{message: fmt.Sprintf(format, args...)}
}

// isLimitError reports whether err comes from the size of what an attempt has tried, and not from the state of the cluster.
func isLimitError(err error) bool {
	_, own := errors.AsType[*limitError](err)
	_, ofScript := errors.AsType[script.LimitError](err)
	_, ofTree := errors.AsType[command.TooLargeError](err)
	return own || ofScript || ofTree || kverr.CodeOf(err) == kverr.ValueTooLarge
}

// isOutcomeUnknown reports whether a write that failed with err may have been applied.
func isOutcomeUnknown(err error) bool {
	return !isLimitError(err) && kverr.OutcomeOf(kverr.CodeOf(err)) == kverr.Unknown
}

// isTransient reports whether nothing was written, and the same command may succeed soon. A restore may keep a range
// closed for hours.
func isTransient(err error) bool {
	code := kverr.CodeOf(err)
	return err != nil && !isLimitError(err) && !isOutcomeUnknown(err) && kverr.Retryable(code) &&
		code != kverr.DiskFull && !errors.Is(err, restoring.ErrClosed)
}

// isFullOrReadOnly reports whether the cluster refuses to store more for a long time. The gateway then keeps its own keys in memory.
func isFullOrReadOnly(err error) bool {
	return kverr.CodeOf(err) == kverr.DiskFull || kverr.CodeOf(err) == kverr.ReadOnly
}

// Codes that Redis does not have. Its TRYAGAIN and LOADING would be wrong here: after those, some clients send a whole
// pipeline again, including the commands that have succeeded.
const (
	codeUnavailable = "UNAVAILABLE" // nothing was changed, and the command may succeed later
	codeUncertain   = "UNCERTAIN"   // the command may have been applied
	// codeLimit says that Kring refuses what Redis would serve. With ERR, some clients return false and raise nothing.
	codeLimit = "LIMIT"
)

// errorAnswer returns the answer for an error.
func errorAnswer(err error) resp.Value {
	e, code := kverr.As(err), "ERR"
	switch {
	case isLimitError(err) || e.Code == kverr.KeyTooLong:
		code = codeLimit
	case e.Code == kverr.Unauthenticated:
		code = "NOAUTH"
	case e.Code == kverr.Forbidden:
		code = "NOPERM"
	case e.Code == kverr.DiskFull:
		code = "OOM"
	case e.Code == kverr.ReadOnly:
		code = "READONLY"
	case isOutcomeUnknown(err):
		code = codeUncertain
	case kverr.Retryable(e.Code):
		code = codeUnavailable
	}
	if e.Message == "" {
		return resp.Error(code + " " + kverr.Name(e.Code))
	}
	return resp.Error(code + " " + e.Message)
}

// asReadError returns the error of a call that changes none of the client's keys. Its outcome is never in doubt.
func asReadError(err error) error {
	if err != nil && isOutcomeUnknown(err) {
		return kverr.New(kverr.Unavailable, kverr.As(err).Message).Because(err)
	}
	return err
}

// errorCodeOf returns the first word of an error answer. Scripts can invent codes, so those count as "other".
func errorCodeOf(answer resp.Value) string {
	switch code, _, _ := strings.Cut(answer.Text, " "); code {
	case "ERR", "WRONGTYPE", "EXECABORT", "NOSCRIPT", "NOAUTH", "WRONGPASS", "NOPERM", "OOM", "NOGROUP", "BUSYGROUP", "UNBLOCKED",
		"INVALIDOBJ", "READONLY", codeUnavailable, codeUncertain, codeLimit:
		return code
	}
	return "other"
}

func unknownSubcommand(args []string) resp.Value {
	return resp.Errorf("ERR unknown subcommand or wrong number of arguments for '%.128s %.128s': docs/redis.md lists what Kring serves",
		strings.ToLower(args[0]), args[1])
}
