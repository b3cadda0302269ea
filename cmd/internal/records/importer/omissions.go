package importer

import (
	"fmt"
	"sync/atomic"

	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/internal/wording"
)

// omissionCounts counts what an import leaves out. The reading goroutine counts, and another one reports.
type omissionCounts struct{ unfit, temporary, changing atomic.Int64 }

func (o *omissionCounts) count(one records.Omission) {
	switch one.Cause {
	case records.Unfit:
		o.unfit.Add(1)
	case records.Temporary:
		o.temporary.Add(1)
	case records.Changing:
		o.changing.Add(1)
	}
}

var causeLabels = map[records.OmissionCause]string{records.Unfit: "does not fit: ", records.Temporary: "skipped: ", records.Changing: "cannot be read: "}

const unfitAdvice = "change the source, or import the rest with --skip-unfit"

// countAndWarn returns the function that counts each omission, and names those that lose data.
func (o *omissionCounts) countAndWarn(notify func(string)) func(records.Omission) error {
	return func(one records.Omission) error {
		o.count(one)
		if one.Cause != records.Temporary {
			notify(causeLabels[one.Cause] + one.String())
		}
		return nil
	}
}

// countAndList returns the function that counts and shows each omission.
func (o *omissionCounts) countAndList(show func(text []byte) error) func(records.Omission) error {
	return func(one records.Omission) error {
		o.count(one)
		return show([]byte(causeLabels[one.Cause] + one.String() + "\n"))
	}
}

// warnOrFail is countAndWarn, but without skipUnfit, it stops at the first omission that does not fit.
func (o *omissionCounts) warnOrFail(skipUnfit bool, notify func(string)) func(records.Omission) error {
	name := o.countAndWarn(notify)
	return func(one records.Omission) error {
		if one.Cause == records.Unfit && !skipUnfit {
			return fmt.Errorf("%s: %s", one, unfitAdvice)
		}
		return name(one)
	}
}

// unfitError returns the result of a check that has stored nothing.
func (o *omissionCounts) unfitError(skipUnfit bool) error {
	if n := o.unfit.Load(); n > 0 && !skipUnfit {
		return fmt.Errorf("%s of the source would not fit, and nothing was stored: %s", wording.Plural(int(n), "item"), unfitAdvice)
	}
	return nil
}

// report says what was left out.
func (o *omissionCounts) report(notify func(string)) {
	if n := o.temporary.Load(); n > 0 {
		notify(fmt.Sprintf("skipped %s with a lease or of a lock: their owners must create them again, and --dry-run lists them", wording.Plural(int(n), "key")))
	}
	if n := o.unfit.Load(); n > 0 {
		notify(fmt.Sprintf("skipped %s that would not fit", wording.Plural(int(n), "item")))
	}
}
