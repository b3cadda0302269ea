package main

import (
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
	}
	utcLayouts = []string{"2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly}
)

// localStamp returns a time for tables. Unless the local zone is UTC, it has the offset, so that --at reads it correctly.
func localStamp(t time.Time) string {
	return strings.TrimSuffix(t.Local().Format("2006-01-02 15:04:05Z07:00"), "Z")
}

// parseMoment parses --at. A time means exactly that instant, so that no backup of a later mistake is chosen. The zone of
// now is the local one.
func parseMoment(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	for _, layouts := range [][]string{zonedLayouts, utcLayouts} {
		if t, ok := parseDate(text, layouts); ok {
			return t, nil
		}
	}
	if t, ok := parseRecent(text, now); ok {
		return t, nil
	}
	// A number without a unit may be meant as a year or as Unix time.
	if age, err := parse.Duration(strings.TrimSuffix(text, " ago")); err == nil && age >= 0 && strings.Trim(text, "0123456789.:") != "" {
		return now.Add(-age), nil
	}
	return time.Time{}, exit.Usagef("%q is no time: give a moment from 'kring backup list', a time such as 2026-03-01T04:00 (UTC), or an age such as 2h", text)
}

func parseDate(text string, layouts []string) (time.Time, bool) {
	for _, layout := range layouts {
		if t, err := time.Parse(layout, strings.Replace(strings.TrimSpace(text), " ", "T", 1)); err == nil && !t.IsZero() {
			return t, true
		}
	}
	return time.Time{}, false
}

// lacksZone reports whether parseMoment reads a time as UTC only because it has no zone.
func lacksZone(text string) bool {
	_, ok := parseDate(text, utcLayouts)
	return ok
}

// parseRecent parses the local times without a year that kring events, kring operations and kring top print. It takes the
// last such time. One that is slightly ahead stays in the future, and is not read as a year or a day ago.
func parseRecent(text string, now time.Time) (time.Time, bool) {
	text = strings.Join(strings.Fields(text), " ")
	on := func(year int, month time.Month, day int, t time.Time) time.Time {
		return time.Date(year, month, day, t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), now.Location())
	}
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
