package config

import (
	"encoding/csv"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kringdb/kring/internal/parse"
)

// Spellings makes every flag of root and its subcommands accept the notations of package parse, from every source.
func Spellings(root *cobra.Command) {
	for _, flags := range []*pflag.FlagSet{root.Flags(), root.PersistentFlags()} {
		flags.VisitAll(func(f *pflag.Flag) {
			read, ok := readerOf(f)
			if _, done := f.Value.(spelled); !ok || done {
				return
			}
			f.Value, f.DefValue = spelled{f.Value, read}, shortDefault(f)
		})
	}
	for _, command := range root.Commands() {
		Spellings(command)
	}
}

// spelled is a flag's value that accepts the notations of package parse.
type spelled struct {
	pflag.Value
	read func(string) (string, error) // converts text to the notation of Value
}

// Set implements pflag.Value.
func (s spelled) Set(text string) error {
	plain, err := s.read(text)
	if err != nil {
		return err
	}
	return s.Value.Set(plain)
}

func readerOf(f *pflag.Flag) (read func(string) (string, error), ok bool) {
	kind := f.Value.Type()
	switch {
	case marked(f, isSize) && kind == "intSlice":
		return each(size), true
	case marked(f, isShare):
		return share(kind), true
	case marked(f, isSize):
		return size, true
	}
	read, ok = readers[kind]
	return read, ok
}

// readers are functions that convert the text of a value, by the flag's type. Flags for text have none.
var readers = map[string]func(string) (string, error){
	"bool":        plain(parse.Bool, strconv.FormatBool),
	"duration":    plain(parse.Duration, time.Duration.String),
	"float64":     plain(parse.Float, func(f float64) string { return strconv.FormatFloat(f, 'g', -1, 64) }),
	"int":         plain(integer, formatInt),
	"int64":       plain(integer, formatInt),
	"uint":        plain(natural(64), formatUint),
	"uint32":      plain(natural(32), formatUint),
	"uint64":      plain(natural(64), formatUint),
	"stringSlice": func(s string) (string, error) { return joined(parse.List(s)) },
	"uintSlice":   each(plain(natural(64), formatUint)),
	"intSlice":    each(plain(integer, formatInt)),
}

// share returns a reader that also accepts a percentage. A fraction counts in ones, and a whole number in percent.
func share(kind string) func(string) (string, error) {
	return func(s string) (string, error) {
		number, percent := strings.CutSuffix(strings.TrimSpace(s), "%")
		if !percent || kind != "float64" {
			return readers[kind](strings.TrimSpace(number))
		}
		f, err := parse.Float(strings.TrimSpace(number))
		return strconv.FormatFloat(f/100, 'g', -1, 64), err
	}
}

var size = plain(parse.Bytes, formatUint)

func plain[T any](read func(string) (T, error), format func(T) string) func(string) (string, error) {
	return func(s string) (string, error) {
		v, err := read(s)
		return format(v), err
	}
}

func integer(s string) (int64, error) { return parse.Int(s, 64) }

func natural(bits int) func(string) (uint64, error) {
	return func(s string) (uint64, error) { return parse.Uint(s, bits) }
}

func formatInt(n int64) string   { return strconv.FormatInt(n, 10) }
func formatUint(n uint64) string { return strconv.FormatUint(n, 10) }

// joined returns a list in the notation of pflag, which is CSV.
func joined(items []string) (string, error) {
	if len(items) == 0 {
		return "", nil
	}
	var text strings.Builder
	w := csv.NewWriter(&text)
	if err := w.Write(items); err != nil {
		return "", err
	}
	w.Flush()
	return strings.TrimSuffix(text.String(), "\n"), w.Error()
}

// each returns a function that applies read to every item of a list.
func each(read func(string) (string, error)) func(string) (string, error) {
	return func(s string) (string, error) {
		items := parse.List(s)
		for i, item := range items {
			text, err := read(item)
			if err != nil {
				return "", fmt.Errorf("%q: %w", item, err)
			}
			items[i] = text
		}
		return strings.Join(items, ","), nil
	}
}

// shortDefault returns a flag's default as the help shows it: 5m instead of 5m0s, and nothing for 0s or an empty list.
func shortDefault(f *pflag.Flag) string {
	switch f.Value.Type() {
	case "duration":
		text := f.DefValue
		if strings.HasSuffix(text, "m0s") {
			text = strings.TrimSuffix(text, "0s")
		}
		if strings.HasSuffix(text, "h0m") {
			text = strings.TrimSuffix(text, "0m")
		}
		if text == "0s" {
			text = ""
		}
		return text
	case "stringSlice", "uintSlice", "intSlice":
		if f.DefValue == "[]" {
			return ""
		}
	}
	return f.DefValue
}

// Annotations that mark flags.
const (
	emptyMeans = "kring_empty" // the flag's empty value differs from its default
	isShare    = "kring_share" // the flag takes a share
	isSize     = "kring_size"  // the flag takes a number of bytes, or a list of them
)

// MayBeEmpty marks flags whose empty value differs from their default, such as --metrics. For them, null in a file
// means the empty value.
func MayBeEmpty(flags *pflag.FlagSet, names ...string) { mark(flags, emptyMeans, names) }

// Sizes marks flags for numbers of bytes, so that they accept 4K and 2MiB.
func Sizes(flags *pflag.FlagSet, names ...string) { mark(flags, isSize, names) }

// Shares marks flags for shares, so that they accept 5%.
func Shares(flags *pflag.FlagSet, names ...string) { mark(flags, isShare, names) }

func mark(flags *pflag.FlagSet, what string, names []string) {
	for _, name := range names {
		if err := flags.SetAnnotation(name, what, nil); err != nil {
			panic(err) // there is no such flag
		}
	}
}

func marked(f *pflag.Flag, what string) bool {
	_, found := f.Annotations[what]
	return found
}
