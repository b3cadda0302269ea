package backup

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/internal/parse"
)

// Layouts of the times that --at takes. Each accepts fractions of a second.
var (
	zonedLayouts = []string{
		time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05 Z07:00", "2006-01-02T15:04:05 Z0700",
		"2006-01-02T15:04:05 UTC", "20060102T150405Z",
		"2006-01-02T15:04:05Z07", "2006-01-02T15:04:05 Z07", "2006-01-02T15:04Z07", // PostgreSQL
	}
	// namedLayouts are those of date in common locales, of PostgreSQL's log and of mail. The zone is the last word, or the one
	// before the year. They do not include it, because package time reads an unknown name as UTC.
	namedLayouts = []string{
		"Mon Jan 2 15:04:05 2006", "Mon Jan 2 03:04:05 PM 2006", "Mon 2 Jan 15:04:05 2006", "Mon 2 Jan 2006 15:04:05", "Mon 2 Jan 2006 03:04:05 PM",
		"Mon, 2 Jan 2006 15:04:05", time.DateTime,
	}
	unixSeconds = regexp.MustCompile(`^@?(\d{9,10})(?:\.(\d{1,9}))?$`) // 1973 to 2286; a shorter number may be a year or a date
	// goSuffix matches what time.Time.String adds after the offset.
	goSuffix = regexp.MustCompile(`( [-+]\d{4}) (?:[A-Za-z]+|[-+]\d+)(?: m=[-+][\d.]+)?$`)
	zoneWord = regexp.MustCompile(`^(.*) ([A-Z][A-Za-z]{2,4}|[-+]\d\d(?::?\d\d)?)( \d{4})?$`)

	zonelessLayouts = []string{"2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly}
)

// parseMoment parses --at. A time means exactly that instant, so that no backup of a later mistake is chosen. The zone of
// now is the local one.
func parseMoment(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if t, ok := parseDate(text, zonedLayouts); ok {
		return t, nil
	}
	if wall, ok := parseDate(text, zonelessLayouts); ok {
		// Kring prints moments in UTC, and operators read their own clock.
		return onlyReading(text, append(localReadings(wall, now.Location()), wall))
	}
	if wall, ok := parseWithoutYear(text, now); ok {
		return onlyReading(text, localReadings(wall, now.Location()))
	}
	if t, ok := parseUnix(text); ok {
		return t, nil
	}
	if t, err := parseWithZoneName(text, now.Location()); err != nil || !t.IsZero() {
		return t, err
	}
	// Another number without a unit may be meant as a year, or as Unix milliseconds.
	if age, err := parse.Duration(strings.TrimSuffix(text, " ago")); err == nil && age >= 0 && strings.Trim(text, "0123456789.:") != "" {
		return now.Add(-age), nil
	}
	return time.Time{}, exit.Usagef("%q is no time: give a moment from 'kring backup list', "+
		"a time such as 2026-03-01T04:00Z, Unix seconds, or an age such as 2h", text)
}

// localReadings returns the instants at which the clocks of a zone show the date and time that wall has in UTC. Around
// a change of the zone's offset, there may be two or none.
func localReadings(wall time.Time, zone *time.Location) (readings []time.Time) {
	for _, days := range []int{-1, 1} {
		_, offset := wall.AddDate(0, 0, days).In(zone).Zone()
		t := wall.Add(-time.Duration(offset) * time.Second).In(zone)
		if _, actual := t.Zone(); actual == offset {
			readings = append(readings, t)
		}
	}
	return readings
}

// onlyReading returns the instant that a text means, or a usage error that spells out each of its readings.
func onlyReading(text string, readings []time.Time) (time.Time, error) {
	slices.SortStableFunc(readings, time.Time.Compare)
	readings = slices.CompactFunc(readings, time.Time.Equal)
	switch len(readings) {
	case 0:
		return time.Time{}, exit.Usagef("the local clocks have skipped %q: give the time with its offset", text)
	case 1:
		return readings[0], nil
	}
	var choices []string
	for _, t := range readings {
		name, offset := t.Zone()
		if offset%60 != 0 { // RFC 3339 has no seconds in an offset
			t = t.UTC()
		}
		choices = append(choices, fmt.Sprintf("%s (%s)", t.Format(time.RFC3339Nano), cmp.Or(name, "local time")))
	}
	return time.Time{}, exit.Usagef("%q has no zone, and can mean %s: give one of them",
		text, strings.Join(choices, " or "))
}

func parseUnix(text string) (time.Time, bool) {
	m := unixSeconds.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil {
		return time.Time{}, false
	}
	seconds, err := strconv.ParseInt(m[1], 10, 64)
	nanos, fractionErr := strconv.ParseInt((m[2] + "000000000")[:9], 10, 64)
	return time.Unix(seconds, nanos), err == nil && fractionErr == nil
}

// parseWithZoneName parses a time in one of namedLayouts; zero: it is in none. The name of a zone is ambiguous: CST lies in America and
// in China. So it accepts only UTC, GMT and the names of the local zone.
func parseWithZoneName(text string, local *time.Location) (time.Time, error) {
	m := zoneWord.FindStringSubmatch(strings.Join(strings.Fields(text), " "))
	if m == nil {
		return time.Time{}, nil
	}
	rest, zone := m[1]+m[3], m[2]
	for _, layout := range namedLayouts {
		wall, err := time.Parse(layout, rest)
		if err != nil {
			continue
		}
		if zone == "UTC" || zone == "GMT" {
			return wall, nil
		}
		for _, offset := range []string{" -07", " -0700", " -07:00"} {
			if t, err := time.Parse(layout+offset, rest+" "+zone); err == nil {
				return t, nil
			}
		}
		if t, err := time.ParseInLocation(layout+" MST", rest+" "+zone, local); err == nil && t.Location() == local {
			return t, nil
		}
		return time.Time{}, exit.Usagef("%q: %s is not a zone of this machine, and such names are ambiguous. Write its offset instead, "+
			"such as +02:00", text, zone)
	}
	return time.Time{}, nil
}

func parseDate(text string, layouts []string) (time.Time, bool) {
	text = strings.Replace(goSuffix.ReplaceAllString(strings.TrimSpace(text), "$1"), " ", "T", 1)
	for _, layout := range layouts {
		if t, err := time.Parse(layout, text); err == nil && !t.IsZero() {
			return t, true
		}
	}
	return time.Time{}, false
}

// parseWithoutYear parses the local times without a year that kring events, kring operations and kring top print. It
// takes the last such time. One that is slightly ahead stays in the future, and is not read as a year or a day ago.
// The result has the local date and time in UTC.
func parseWithoutYear(text string, now time.Time) (wall time.Time, ok bool) {
	text = strings.Join(strings.Fields(text), " ")
	on := func(year int, month time.Month, day int, t time.Time) time.Time {
		return time.Date(year, month, day, t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), time.UTC)
	}
	now = on(now.Year(), now.Month(), now.Day(), now)
	if t, err := time.Parse("Jan 2 15:04:05", text); err == nil {
		year := now.Year()
		if on(year, t.Month(), t.Day(), t).After(now.AddDate(0, 1, 0)) {
			year--
		}
		return on(year, t.Month(), t.Day(), t), true
	}
	if t, err := time.Parse(time.TimeOnly, text); err == nil {
		day := now.Day()
		if on(now.Year(), now.Month(), day, t).After(now.Add(time.Hour)) {
			day--
		}
		return on(now.Year(), now.Month(), day, t), true
	}
	return time.Time{}, false
}
