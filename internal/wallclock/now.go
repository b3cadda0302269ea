package wallclock

import "time"

// Now returns the time of day. It has no monotonic reading, so it is not for durations.
func Now() time.Time { return time.Unix(0, UnixNano(time.Now())) }
