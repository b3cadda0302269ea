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

// AcceptNotations makes every flag of root and its subcommands accept the notations of package parse, from every source.
func AcceptNotations(root *cobra.Command) {
	for _, flags := range []*pflag.FlagSet{root.Flags(), root.PersistentFlags()} {
		flags.VisitAll(func(f *pflag.Flag) {
			read, ok := normalizerOf(f)
			if _, done := f.Value.(normalizedValue); !ok || done {
				return
			}
			f.Value, f.DefValue = normalizedValue{f.Value, read}, shortDefault(f)
		})
	}
	for _, command := range root.Commands() {
		AcceptNotations(command)
	}
}

// normalizedValue is a flag's value that accepts the notations of package parse.
type normalizedValue struct {
	pflag.Value
	normalize func(string) (string, error) // converts text to the notation of Value
}

// Set implements pflag.Value.
func (v normalizedValue) Set(text string) error {
	plain, err := v.normalize(text)
	if err != nil {
		return err
	}
	return v.Value.Set(plain)
}

func normalizerOf(f *pflag.Flag) (read func(string) (string, error), ok bool) {
	kind := f.Value.Type()
	switch {
	case hasAnnotation(f, sizeAnnotation) && kind == "intSlice":
		return listNormalizer(sizeNormalizer), true
	case hasAnnotation(f, shareAnnotation):
		return percentNormalizer(kind), true
	case hasAnnotation(f, sizeAnnotation):
		return sizeNormalizer, true
	}
	read, ok = normalizers[kind]
	return read, ok
}

// normalizers are functions that convert the text of a value, by the flag's type. Flags for text have none.
var normalizers = map[string]func(string) (string, error){
	"bool":        newNormalizer(parse.Bool, strconv.FormatBool),
	"duration":    newNormalizer(parse.Duration, time.Duration.String),
	"float64":     newNormalizer(parse.Float, func(f float64) string { return strconv.FormatFloat(f, 'g', -1, 64) }),
	"int":         newNormalizer(parseInt64, formatInt),
	"int64":       newNormalizer(parseInt64, formatInt),
	"uint":        newNormalizer(uintParser(64), formatUint),
	"uint32":      newNormalizer(uintParser(32), formatUint),
	"uint64":      newNormalizer(uintParser(64), formatUint),
	"stringSlice": func(s string) (string, error) { return joinCSV(parse.List(s)) },
	"uintSlice":   listNormalizer(newNormalizer(uintParser(64), formatUint)),
	"intSlice":    listNormalizer(newNormalizer(parseInt64, formatInt)),
}

// percentNormalizer returns a reader that also accepts a percentage. A fraction counts in ones, and a whole number in percent.
func percentNormalizer(kind string) func(string) (string, error) {
	return func(s string) (string, error) {
		if kind != "float64" {
			return normalizers[kind](strings.TrimSuffix(strings.TrimSpace(s), "%"))
		}
		f, isPercent, err := parse.FloatOrPercent(s)
		if isPercent {
			f /= 100
		}
		return strconv.FormatFloat(f, 'g', -1, 64), err
	}
}

var sizeNormalizer = newNormalizer(parse.Bytes, formatUint)

func newNormalizer[T any](read func(string) (T, error), format func(T) string) func(string) (string, error) {
	return func(s string) (string, error) {
		v, err := read(s)
		return format(v), err
	}
}

func parseInt64(s string) (int64, error) { return parse.Int(s, 64) }

func uintParser(bits int) func(string) (uint64, error) {
	return func(s string) (uint64, error) { return parse.Uint(s, bits) }
}

func formatInt(n int64) string   { return strconv.FormatInt(n, 10) }
func formatUint(n uint64) string { return strconv.FormatUint(n, 10) }

// joinCSV returns a list in the notation of pflag, which is CSV.
func joinCSV(items []string) (string, error) {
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

// listNormalizer returns a function that applies read to every item of a list.
func listNormalizer(read func(string) (string, error)) func(string) (string, error) {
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
	emptyAnnotation = "kring_empty" // the flag's empty value differs from its default
	shareAnnotation = "kring_share" // the flag takes a share
	sizeAnnotation  = "kring_size"  // the flag takes a number of bytes, or a list of them
)

// MayBeEmpty marks flags whose empty value differs from their default, such as --metrics. For them, null in a file
// means the empty value.
func MayBeEmpty(flags *pflag.FlagSet, names ...string) { annotate(flags, emptyAnnotation, names) }

// MarkSizeFlags marks flags for numbers of bytes, so that they accept 4K and 2MiB.
func MarkSizeFlags(flags *pflag.FlagSet, names ...string) { annotate(flags, sizeAnnotation, names) }

// MarkPercentFlags marks flags for shares, so that they accept 5%.
func MarkPercentFlags(flags *pflag.FlagSet, names ...string) { annotate(flags, shareAnnotation, names) }

func annotate(flags *pflag.FlagSet, what string, names []string) {
	for _, name := range names {
		addAnnotation(flags.Lookup(name), what)
	}
}

func addAnnotation(f *pflag.Flag, what string, values ...string) {
	if f.Annotations == nil {
		f.Annotations = make(map[string][]string)
	}
	f.Annotations[what] = append(f.Annotations[what], values...)
}

func hasAnnotation(f *pflag.Flag, what string) bool {
	_, found := f.Annotations[what]
	return found
}
