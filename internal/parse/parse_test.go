package parse

import (
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
)

func TestDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"30": 30 * time.Second, "0": 0, "0.5": 500 * time.Millisecond, ".5": 500 * time.Millisecond, "1_000": 1000 * time.Second, "007": 7 * time.Second,
		"30s": 30 * time.Second, "250ms": 250 * time.Millisecond, "1h30m": 90 * time.Minute, "1.5h": 90 * time.Minute, "-5s": -5 * time.Second,
		"5 min": 5 * time.Minute, "5min": 5 * time.Minute, "5 minutes": 5 * time.Minute, "1 minute": time.Minute, "5 m": 5 * time.Minute, "5 MIN": 5 * time.Minute,
		"30 sec": 30 * time.Second, "30 secs": 30 * time.Second, "30 seconds": 30 * time.Second, "30S": 30 * time.Second, "30 s": 30 * time.Second,
		"1d": 24 * time.Hour, "1 day": 24 * time.Hour, "2 days": 48 * time.Hour, "1.5d": 36 * time.Hour, "1w": 168 * time.Hour, "2 weeks": 336 * time.Hour,
		"1 hour": time.Hour, "2 hrs": 2 * time.Hour, "1h 30m": 90 * time.Minute, "1 h 30 min": 90 * time.Minute, "1d12h": 36 * time.Hour,
		"100us": 100 * time.Microsecond, "100 µs": 100 * time.Microsecond, "100 μs": 100 * time.Microsecond, "5 milliseconds": 5 * time.Millisecond,
		`"30s"`: 30 * time.Second, "'5'": 5 * time.Second, " 30s\n": 30 * time.Second, "+5s": 5 * time.Second, "-1d": -24 * time.Hour,
		"99999999999": math.MaxInt64, "9999999999h": math.MaxInt64, "999999999d": math.MaxInt64, "200000d 200000d": math.MaxInt64,
	} {
		d, err := Duration(text)
		require.NoError(t, err, text)
		require.Equal(t, want, d, text)
	}
	for _, text := range []string{
		"", " ", "soon", "5x", "5M", "s", "-", "1h 30", "30 5s", "1,5h", "5:00", "1 month", "1e3", "1s,", ".", "NaN", "Inf", "0x5", "5ss", "1__0",
	} {
		_, err := Duration(text)
		require.ErrorIs(t, err, errDuration, text)
	}
}

func TestBytes(t *testing.T) {
	for text, want := range map[string]uint64{
		"0": 0, "128": 128, "1048576": 1 << 20, "1_048_576": 1 << 20, "0128": 128, "1.048576e+06": 1 << 20, "1e3": 1000, "100b": 100, "100 bytes": 100,
		"4K": 4096, "4k": 4096, "4KB": 4096, "4KiB": 4096, "4Ki": 4096, "4 kB": 4096, "2M": 2 << 20, "2MB": 2 << 20, "2MiB": 2 << 20, "2Mi": 2 << 20, "2 MiB": 2 << 20,
		"2 megabytes": 2 << 20, "4G": 4 << 30, "4GiB": 4 << 30, "1.5G": 3 << 29, "0.5K": 512, "1T": 1 << 40, "1PiB": 1 << 50, "2mebibytes": 2 << 20,
		`"2M"`: 2 << 20, "'100'": 100, " 2M\n": 2 << 20, "+5": 5, "18446744073709551615": math.MaxUint64,
	} {
		n, err := Bytes(text)
		require.NoError(t, err, text)
		require.Equal(t, want, n, text)
	}
	for _, text := range []string{"", "M", "huge", "-1", "2X", "2Mbit", "2 M B", "1,5G", "1.2.3", "1e999M", "16777216T", strings.Repeat("9", 70), "2M/s", "0x10"} {
		_, err := Bytes(text)
		require.Error(t, err, text)
	}
	for _, text := range []string{"20M", "20M/s", "20 MB/s", "20MiB/sec", "20971520"} {
		n, err := Rate(text)
		require.NoError(t, err, text)
		require.EqualValues(t, 20<<20, n, text)
	}
}

func TestNumbers(t *testing.T) {
	for text, want := range map[string]int64{
		"100": 100, "0100": 100, "00": 0, "08": 8, "1_000": 1000, "+5": 5, "-5": -5, "-0100": -100, `"100"`: 100, "'0100'": 100, "\t100\n": 100,
		"1e3": 1000, "1E+03": 1000, "1.5e3": 1500, "100.0": 100, "0x10": 16, "0o17": 15, "0b101": 5, "-0x10": -16, "9223372036854775807": math.MaxInt64,
		"-9223372036854775808": math.MinInt64,
	} {
		n, err := Int(text, 64)
		require.NoError(t, err, text)
		require.Equal(t, want, n, text)
		if want >= 0 {
			u, err := Uint(text, 64)
			require.NoError(t, err, text)
			require.EqualValues(t, want, u, text)
		}
	}
	for text, want := range map[string]error{
		"": errNotInteger, "x": errNotInteger, "1x": errNotInteger, "1.5": errNotInteger, "5k": errNotInteger, "1__0": errNotInteger, "_1": errNotInteger, "0x": errNotInteger, "0xg": errNotInteger,
		"1,000": errThousandsSeparator, "1.000": errThousandsSeparator, "9223372036854775808": errRange, "1e99": errRange, "null": errNotInteger, "--5": errNotInteger, "0x-5": errNotInteger,
	} {
		_, err := Int(text, 64)
		require.ErrorIs(t, err, want, text)
	}
	_, err := Uint("-1", 64)
	require.ErrorIs(t, err, errRange)
	_, err = Uint("4294967296", 32)
	require.ErrorIs(t, err, errRange)
	_, err = Int("-2147483649", 32)
	require.ErrorIs(t, err, errRange)

	for text, want := range map[string]float64{"0.5": 0.5, "300": 300, "1_000.5": 1000.5, `"2"`: 2, "1e3": 1000, "007.5": 7.5, "-.5": -0.5} {
		f, err := Float(text)
		require.NoError(t, err, text)
		require.Equal(t, want, f, text)
	}
	for _, text := range []string{"", "1,5", "x"} {
		_, err := Float(text)
		require.ErrorIs(t, err, errFloat, text)
	}
}

func TestBool(t *testing.T) {
	for want, texts := range map[bool][]string{
		true:  {"true", "True", "TRUE", "t", "T", "yes", "Yes", "YES", "y", "Y", "on", "On", "ON", "1", `"true"`, "'yes'", " true\n"},
		false: {"false", "False", "FALSE", "f", "F", "no", "No", "NO", "n", "N", "off", "Off", "OFF", "0", `"false"`, "'no'", " false\r\n"},
	} {
		for _, text := range texts {
			b, err := Bool(text)
			require.NoError(t, err, text)
			require.Equal(t, want, b, text)
		}
	}
	for _, text := range []string{"", "maybe", "2", "null"} {
		_, err := Bool(text)
		require.ErrorIs(t, err, errBool, text)
	}
}

func TestNull(t *testing.T) {
	for text, want := range map[string]bool{
		"": true, " ": true, "~": true, "null": true, "Null": true, "NULL": true, " null\n": true, "none": false, `"null"`: false, "0": false, "nil": false,
	} {
		require.Equal(t, want, IsNull(text), text)
	}
}

func TestList(t *testing.T) {
	ab := []string{"a:1", "b:2"}
	for text, want := range map[string][]string{
		"a:1,b:2": ab, "a:1, b:2": ab, "a:1 b:2": ab, "a:1;b:2": ab, " a:1 ,\tb:2 ": ab, "a:1,b:2,": ab, ",a:1,,b:2": ab, "a:1\nb:2\n": ab, "a:1\r\nb:2\r\n": ab,
		"a:1,\nb:2,\n": ab, "- a:1\n- b:2": ab, "-\ta:1\n-\tb:2": ab, "[a:1, b:2]": ab, `["a:1","b:2"]`: ab, "[a:1, b:2,]": ab, `"a:1","b:2"`: ab, "'a:1' 'b:2'": ab,
		"a:1 # first\n# not this\nb:2": ab, "[\n  a:1,\n  b:2\n]": ab,
		"a": {"a"}, "": nil, ",": nil, " \n": nil, "[]": nil, `""`: nil, `"a,b",c`: {"a,b", "c"}, `a"b`: {`a"b`}, `"a`: {`"a`}, "a#b": {"a#b"}, "-a": {"-a"},
		"[::1]:7102,[::2]:7102": {"[::1]:7102", "[::2]:7102"}, "[::1],[::2]": {"[::1]", "[::2]"}, "[::1]": {"[::1]"}, "[[::1]:1, [::2]:2]": {"[::1]:1", "[::2]:2"},
	} {
		require.Equal(t, want, List(text), "%q", text)
	}
}

func TestText(t *testing.T) {
	const want = "zone: Köln\n"
	for name, encoding := range map[string]unicode.Endianness{"little": unicode.LittleEndian, "big": unicode.BigEndian} {
		b, err := unicode.UTF16(encoding, unicode.UseBOM).NewEncoder().Bytes([]byte(want))
		require.NoError(t, err)
		got, err := Text(b)
		require.NoError(t, err)
		require.Equal(t, want, string(got), name)
	}
	for _, text := range []string{want, "\ufeff" + want} {
		got, err := Text([]byte(text))
		require.NoError(t, err)
		require.Equal(t, want, string(got))
	}
	_, err := Text([]byte("id: n1\nzone: K\xf6ln\n"))
	require.ErrorContains(t, err, "line 2 is not UTF-8")
	_, err = Text([]byte("id: n1\n\x00\n"))
	require.ErrorContains(t, err, "line 2 has a zero byte")
	got, err := Text(nil)
	require.NoError(t, err)
	require.Empty(t, got)
}

func TestYAMLWithTabs(t *testing.T) {
	for text, want := range map[string]string{
		"node:\n\tid: n1\n\tzone: a\n":                  "node:\n        id: n1\n        zone: a\n",
		"node:\n    id: n1\n\tzone: a\n":                "node:\n    id: n1\n    zone: a\n",
		"node:\n  id: n1\n\tzone: a\n":                  "node:\n  id: n1\n  zone: a\n",
		"node:\r\n\tid: n1\r\n":                         "node:\r\n        id: n1\r\n",
		"id:\tn1\t# mine\n":                             "id:\tn1\t# mine\n",
		"id:\u00a0n1\n":                                 "id: n1\n",
		"\tid: n1\n":                                    "        id: n1\n",
		"node:\n\tjoin:\n\t\t- a:1\n\t\t- b:2\nid: x\n": "node:\n        join:\n                - a:1\n                - b:2\nid: x\n",
	} {
		got, err := YAML([]byte(text))
		require.NoError(t, err, "%q", text)
		require.Equal(t, want, string(got))
	}
	_, err := YAML([]byte("\tid: [\n"))
	require.ErrorContains(t, err, "yaml: ")
}

func TestNumbersShareOneRule(t *testing.T) {
	for _, text := range []string{
		"1.000", "12.500", "+1.125", `"1.000"`, "1,000", "1__0", "1_", "nan", "inf", "1e-400",
	} {
		_, errInt := Int(text, 64)
		_, errFloat := Float(text)
		_, _, errPercent := FloatOrPercent(text)
		_, errBytes := Bytes(text)
		_, errRate := Rate(text + "/s")
		_, errDuration := Duration(text)
		for i, err := range []error{errInt, errFloat, errPercent, errBytes, errRate, errDuration} {
			require.Error(t, err, "function %d with %s", i, text)
		}
	}
	for text, want := range map[string]float64{
		"1234.567": 1234.567, "0.125": 0.125, "1.1250": 1.125, "0x10": 16, "9.091%": 9.091,
	} {
		f, _, err := FloatOrPercent(text)
		require.NoError(t, err, text)
		require.Equal(t, want, f, text)
	}
	d, err := RequestDuration("1.125")
	require.NoError(t, err)
	require.Equal(t, 1125*time.Millisecond, d)
}

func FuzzValues(f *testing.F) {
	for _, s := range []string{"1h30m", "5 min", "2MiB", "1e3", "0x10", "1_000", "-5", "yes", "1.000", "'1'", "\xff", "1d1", "µs"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if d, err := Duration(s); err == nil {
			again, err := Duration(d.String())
			require.NoError(t, err)
			require.Equal(t, d, again)
		}
		if d, err := time.ParseDuration(s); err == nil { // all releases accept Go durations in flags
			got, err := Duration(s)
			require.NoError(t, err)
			require.Equal(t, d, got)
		}
		if n, err := Int(s, 64); err == nil {
			again, err := Int(strconv.FormatInt(n, 10), 64)
			require.NoError(t, err)
			require.Equal(t, n, again)
		}
		if n, err := strconv.ParseInt(s, 10, 64); err == nil {
			got, err := Int(s, 64)
			require.NoError(t, err)
			require.Equal(t, n, got)
		}
		if n, err := strconv.ParseUint(s, 10, 64); err == nil {
			got, err := Bytes(s)
			require.NoError(t, err)
			require.Equal(t, n, got)
		}
		_, _ = Bool(s)
		_, _ = Float(s)
	})
}

func FuzzList(f *testing.F) {
	for _, s := range []string{"a, b", "- a\n- b", `["a","b"]`, "[::1]:1,[::2]:2", "'a b'", "a # b", "[", "]", `"`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		for _, item := range List(s) {
			require.NotEmpty(t, strings.TrimSpace(item))
			require.Contains(t, s, item)
		}
	})
}

func FuzzYAML(f *testing.F) {
	for _, s := range []string{"id: n1\n", "\tid: n1", "\xff\xfei\x00d\x00:\x00", "\ufeffid: n1", "a:\n\t- b\n", "[", "\x00a"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		text, err := YAML(b)
		if err != nil {
			return
		}
		again, err := YAML(text)
		require.NoError(t, err)
		require.Equal(t, string(text), string(again))
	})
}
