package backup

import (
	"io"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/output"
)

func TestParseMoment(t *testing.T) {
	want := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	for _, text := range []string{"2026-03-01T00:00:00.000Z", "2026-03-01 00:00:00", "2026-03-01T01:00+01:00", "2026-03-01", "2h", "2h ago"} {
		got, err := parseMoment(text, want.Add(2*time.Hour))
		require.NoError(t, err, text)
		require.Equal(t, want, got.UTC(), text)
	}
}

func TestAmbiguousTimesAreRefused(t *testing.T) {
	now := time.Date(2026, 11, 2, 12, 0, 0, 0, time.UTC)
	in := func(name string) time.Time {
		zone, err := time.LoadLocation(name)
		require.NoError(t, err)
		return now.In(zone)
	}
	for _, c := range []struct {
		zone, text string
		readings   []string
	}{
		{"America/New_York", "2026-03-01 04:00:00", []string{"2026-03-01T04:00:00Z", "2026-03-01T04:00:00-05:00"}},
		{"Asia/Tokyo", "2026-03-01", []string{"2026-03-01T00:00:00Z", "2026-03-01T00:00:00+09:00"}},
		{"Europe/London", "2026-07-01T04:00", []string{"2026-07-01T04:00:00Z", "2026-07-01T04:00:00+01:00"}},
		{"America/New_York", "Nov 1 01:30:00", []string{"2026-11-01T01:30:00-04:00", "2026-11-01T01:30:00-05:00"}},
		{"America/New_York", "Mar 8 02:30:00", nil}, // the clocks have skipped it
	} {
		_, err := parseMoment(c.text, in(c.zone))
		require.Equal(t, exit.Usage, exit.Code(err), c.text)
		for _, reading := range c.readings {
			require.ErrorContains(t, err, reading)
			_, err := parseMoment(reading, in(c.zone))
			require.NoError(t, err, "the remedy")
		}
	}
	got, err := parseMoment("2026-01-01T04:00", in("Europe/London"))
	require.NoError(t, err, "both readings are one instant")
	require.Equal(t, time.Date(2026, 1, 1, 4, 0, 0, 0, time.UTC), got.UTC())
}

func TestTimesOfOtherPrograms(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)
	want := time.Date(2026, 3, 1, 14, 5, 6, 0, time.UTC)
	now := want.Add(time.Hour).In(berlin)
	for _, text := range []string{
		"1772373906", "@1772373906", "1772373906.000",
		"2026-03-01 14:05:06+00", "2026-03-01 15:05:06.000000+01", "2026-03-01 19:35:06+05:30", "2026-03-01 15:05:06.000 CET", // PostgreSQL
		"2026-03-01 14:05:06 +0000 UTC", "2026-03-01 09:05:06 -0500 EST m=+0.000012", "2026-03-01 11:05:06 -0300 -03", // Go
		"Sun Mar  1 14:05:06 UTC 2026", "Sun Mar  1 15:05:06 CET 2026", "Sun Mar  1 03:05:06 PM CET 2026", "Sun Mar  1 11:05:06 -03 2026", // date
		"Sun  1 Mar 14:05:06 GMT 2026", "Sun 01 Mar 2026 02:05:06 PM UTC", "Sun, 01 Mar 2026 15:05:06 +0100", "2026-03-01T15:05:06,000000000+01:00",
	} {
		got, err := parseMoment(text, now)
		require.NoError(t, err, text)
		require.Equal(t, want, got.UTC(), text)
	}
	got, err := parseMoment("1772373906.25", now)
	require.NoError(t, err)
	require.Equal(t, want.Add(250*time.Millisecond), got.UTC())
	for text, says := range map[string]string{"Sun Mar  1 08:05:06 CST 2026": "offset", "1772373906000": "no time", "20260301": "no time"} {
		_, err := parseMoment(text, now)
		require.ErrorContains(t, err, says, text)
	}
	got, err = parseMoment("Sun Mar  1 08:05:06 -06:00 2026", now)
	require.NoError(t, err, "the remedy")
	require.Equal(t, want, got.UTC())
}

func FuzzParseMoment(f *testing.F) {
	for _, text := range []string{"1772373906.25", "Sun Mar  1 14:05:06 UTC 2026", "2026-03-01 09:05:06 -0500 EST m=+0.1"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := parseMoment(text, time.Now()); err != nil {
			require.Equal(t, exit.Usage, exit.Code(err))
		}
	})
}

func TestListFoldsSingleMoments(t *testing.T) {
	var periods []readback.Period
	for _, p := range [][2]int64{{0, 9}, {15, 15}, {20, 20}, {28, 28}, {35, 40}} {
		periods = append(periods, readback.Period{From: time.Unix(p[0], 0), To: time.Unix(p[1], 0), State: archive.Complete})
	}
	var text strings.Builder
	require.NoError(t, printPeriods(&text, periods))
	require.Contains(t, text.String(), "gaps: only 3 moments, up to 8s apart")
	require.Equal(t, 2, strings.Count(text.String(), archive.Complete))
}

// TestPrintedTimesCanBePasted uses the layouts of kring events, operations, top and ls, in a zone east of Greenwich.
func TestPrintedTimesCanBePasted(t *testing.T) {
	want := time.Date(2025, 12, 31, 23, 30, 5, 0, time.FixedZone("", 9*3600))
	local, err := parseMoment(output.LocalTime(want), time.Now()) // in the zone of this machine
	require.NoError(t, err)
	require.Equal(t, want.UTC(), local.UTC())
	texts := []string{
		archive.FormatMoment(want), want.UTC().Format("20060102T150405.000Z"),
		want.UTC().Format(time.DateTime) + " UTC",
	}
	for _, layout := range []string{"Jan 02 15:04:05.000", "Jan 2 15:04:05", "15:04:05", "2006-01-02 15:04:05Z07:00", time.RFC3339} {
		texts = append(texts, want.Format(layout))
	}
	for _, text := range append(texts, output.Duration(2*time.Hour)) {
		got, err := parseMoment(text, want.Add(2*time.Hour))
		require.NoError(t, err, text)
		require.Equal(t, want.UTC(), got.UTC(), text)
	}
}

func TestBackupUsage(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, line := range []string{
		"backup", "backup d --keep -1", "backup d --parallel 0", "backup gs://bucket", "backup lst", "backup restore", "restore",
		"backup s3:/bucket/prefix", "backup S3:bucket", "backup s3//bucket", "backup -",
		"restore d --at 2026", "restore d --at yesterday", "restore d --versions up", "restore --abandon --dry-run",
		"backup user@nas:/srv", "backup check", "backup prun", "backup word --backup-target d", "backup d --keep-daily -1",
		"backup d --encrypt-to=", "backup d --encrypt-to age1wrong", "backup prune d", "backup delete d", "backup delete d 2h",
		"restore d --overwrite --prefix=", "restore d --overwrite --at=", "restore d --no-keys", "restore d --fail-on-gap", "restore d --decrypt-with none",
		"coordinator backup nas:/srv --coordinator 127.0.0.1:1",
	} {
		require.Equal(t, exit.Usage, run(strings.Fields(line+" --addr 127.0.0.1:1"), nil, io.Discard, io.Discard), line)
	}
	require.Equal(t, exit.NotFound, run([]string{"backup", "verify", "d"}, nil, io.Discard, io.Discard))
}

// TestRestoreNamesItsRange: the settings file or KRING_PREFIX may set --prefix without the operator's knowledge.
func TestRestoreNamesItsRange(t *testing.T) {
	result := &readback.RestoreResult{Expired: 1}
	require.Contains(t, describeRestored(result, &readback.RestoreOptions{}), "--extend-ttl")
	text := describeRestored(result, &readback.RestoreOptions{Prefix: []byte("a/"), ToPrefix: []byte("b/"), ExtendTTL: true})
	require.Contains(t, text, `only keys with the prefix "a/"`)
	require.Contains(t, text, `new prefix: "b/"`)
	require.NotContains(t, text, "--extend-ttl")
}
