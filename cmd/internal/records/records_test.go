package records

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

func options(change func(*Options)) (Options, *[]string) {
	notices := &[]string{}
	o := Options{Format: Auto, Key: "key", Value: "value", Quotes: QuotesAuto, Notice: func(text string) { *notices = append(*notices, text) }}
	o.MaxValue, o.OnOmission = func() (int, error) { return 1 << 20, nil }, func(Omission) error { return nil }
	if change != nil {
		change(&o)
	}
	return o, notices
}

// read returns the records as "line key=value".
func read(file string, o Options) (out []string, err error) {
	f, err := Open(strings.NewReader(file), o)
	if err != nil {
		return nil, err
	}
	for {
		r, err := f.Next()
		if errors.Is(err, io.EOF) {
			return out, nil
		}
		if err != nil {
			return out, err
		}
		var line api.BatchLine
		if err := json.Unmarshal(r.Text, &line); err != nil {
			return out, err
		}
		value := string(line.Value)
		if line.ContentType == "" {
			if err := json.Unmarshal(line.Value, &value); err != nil {
				return out, err
			}
		}
		out = append(out, line.Key+"="+value)
	}
}

// TestFilesAsPeopleSaveThem: one table, as editors and spreadsheets of several countries write it.
func TestFilesAsPeopleSaveThem(t *testing.T) {
	const table = "key,value\nstraße,\"a, b\"\nk2,\"two\nlines\"\n"
	want := []string{"straße=a, b", "k2=two\nlines"}
	utf16 := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder()
	marked, err := utf16.String(table)
	require.NoError(t, err)
	plain, err := unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM).NewEncoder().String(table)
	require.NoError(t, err)
	western, err := charmap.Windows1252.NewEncoder().String(table)
	require.NoError(t, err)
	for name, test := range map[string]struct {
		file   string
		change func(*Options)
	}{
		"plain":            {table, nil},
		"byte-order mark":  {"\ufeff" + table, nil},
		"UTF-16":           {marked, nil},
		"UTF-16, unmarked": {plain, func(o *Options) { o.Encoding = "utf-16be" }},
		"windows-1252":     {western, func(o *Options) { o.Encoding = "windows-1252" }},
		"semicolons":       {"key;value\nstraße;a, b\nk2;\"two\nlines\"", nil},
		"tabs":             {"Key\tValue\nstraße\ta, b\nk2\t\"two\nlines\"", nil},
		"CRLF":             {"key,value\r\nstraße,\"a, b\"\r\nk2,\"two\nlines\"\r\n", nil},
		"CR":               {"key,value\rstraße,\"a, b\"\rk2,\"two\nlines\"\r", nil},
		"empty rows":       {"\n\nkey,value\n,\nstraße,\"a, b\"\n\n,,\nk2,\"two\nlines\"\n,\n", nil},
		"a title":          {"\"Streets, 2026\",\n\nkey,value,\nstraße,\"a, b\",\nk2,\"two\nlines\",\n", nil},
		"sep=":             {"sep=;\nkey;value\nstraße;a, b\nk2;\"two\nlines\"", nil},
		"other columns":    {"n,text,name\n1,\"a, b\",straße\n2,\"two\nlines\",k2", func(o *Options) { o.Key, o.Value = "name", "text" }},
		"NDJSON":           {`{"key":"straße","value":"a, b","version":7}` + "\r\n\r\n" + `{"key":"k2","value":"two\nlines"}`, nil},
	} {
		t.Run(name, func(t *testing.T) {
			o, _ := options(test.change)
			got, err := read(test.file, o)
			require.NoError(t, err)
			require.Equal(t, want, got)
		})
	}
}

func TestWholeRowsPrefixesAndNotices(t *testing.T) {
	o, notices := options(func(o *Options) { o.Key, o.WholeRow, o.Prefix = "id", true, "user/" })
	got, err := read("Users\nid,name,\n007,\"J \"\"B\"\"\",\n", o)
	require.NoError(t, err)
	require.Equal(t, []string{`user/007={"id":"007","name":"J \"B\""}`}, got)
	require.Equal(t, []string{"rows above the header, which are not stored: 1"}, *notices)

	o, notices = options(nil)
	_, err = read("key,value,owner\na,1,me\n", o)
	require.NoError(t, err)
	require.Contains(t, (*notices)[0], "not stored: the columns owner")

	o, notices = options(func(o *Options) { o.Key, o.Value = "id", "name" })
	got, err = read(strings.Repeat(`{"id":"p1","name":"Lamp","stock":3}`+"\n", 2), o)
	require.NoError(t, err)
	require.Equal(t, []string{"p1=Lamp", "p1=Lamp"}, got)
	require.Len(t, *notices, 1)
	require.Contains(t, (*notices)[0], "not stored: the field stock")
	got, err = read(`{"id":"p1","name":"Piano","keys":88}`, o)
	require.NoError(t, err, "this field keys ends no export")
	require.Equal(t, []string{"p1=Piano"}, got)

	o, _ = options(func(o *Options) { o.Prefix = "p/" })
	got, err = read(`{"key":"a","value":"1"}`, o)
	require.NoError(t, err)
	require.Equal(t, []string{"p/a=1"}, got)
}

// TestWhatCannotBeReadNamesTheCause and, where there is one, the line and the option.
func TestWhatCannotBeReadNamesTheCause(t *testing.T) {
	for file, why := range map[string]string{
		"id,value\n1,2\n":                         "--key",
		"key,text\n1,2\n":                         "--value",
		"key,value,value\n1,2,3\n":                "two columns",
		"key,value\na,1\n,2\n":                    "line 3 has no key",
		"key,value\na,1,5\n":                      "line 2 has 3 fields",
		"key,value\na,\"b\" c\n":                  "line 2",
		"key,value\nstra\xdfe,1\n":                "line 2 is not UTF-8",
		"{\"key\":\"a\",\"value\":\"1\"}\n{\"key": "line 2 is not a JSON object",
		"{\"key\":\"a\",\"value\":\"\xdf\"}":      "line 1 is not UTF-8",
		`{"op":"incr","key":"a"}`:                 "import only stores",
		`{"error":"no primary","next":"x"}`:       "not complete",
		`{"complete":true,"keys":2}`:              "2 keys stand above it, and there are 0",
		`[{"key":"a","value":"1"}]`:               "jq -c",
	} {
		o, _ := options(nil)
		_, err := read(file, o)
		require.ErrorContains(t, err, why, file)
	}
	o, _ := options(func(o *Options) { o.Encoding = "latin" })
	_, err := read("key", o)
	require.ErrorContains(t, err, "windows-1252")
	o, _ = options(func(o *Options) { o.Format = NDJSON })
	got, err := read(" \n", o)
	require.NoError(t, err)
	require.Empty(t, got)
}

// read1 reads one table or list and joins its records.
func read1(t *testing.T, file string, change func(*Options)) string {
	t.Helper()
	o, _ := options(change)
	got, err := read(file, o)
	require.NoError(t, err, "%q", file)
	return strings.Join(got, " ")
}

func wholeRows(key string) func(*Options) { return func(o *Options) { o.Key, o.WholeRow = key, true } }

func TestCellsKeepTheirBytes(t *testing.T) {
	for file, want := range map[string]string{
		"key,value\r\na,\"1\r\n2\r3\"\r\n":   "a=1\r\n2\r3",
		"key,value\na,\"\x00\x1f\u2028<&>\"": "a=\x00\x1f\u2028<&>",
		"key,value\na, x \nb,\"\"\"\"\n":     "a= x  b=\"",
		"key,value\na,1\nb,\nc,":             "a=1 b= c=",
		"key,value\na,\ufffd\n":              "a=\ufffd",
	} {
		require.Equal(t, want, read1(t, file, nil))
	}
	require.Equal(t, `r={"k":"r","a":"<1>","column 3":"x"} s={"k":"s","a":""}`,
		read1(t, "k,a,\nr,<1>,x\ns,\n", wholeRows("k")))
}

// TestHeaderIsTheRowThatFitsTheTable: titles, notes and records may have the same word as a column.
func TestHeaderIsTheRowThatFitsTheTable(t *testing.T) {
	notes := strings.Repeat("# a note\t\t\n", 3000)
	for _, test := range []struct{ key, file, want string }{
		{"country", "Country,,\nCountry,Capital,Code\nF,P,FR\n", `F={"Country":"F","Capital":"P","Code":"FR"}`},
		{"country", "Country\n\nCountry;Capital\nF;P\n", `F={"Country":"F","Capital":"P"}`},
		{"#ISO", notes + "#ISO\tCapital\tx\nFR\tP\t1\n", `FR={"#ISO":"FR","Capital":"P","x":"1"}`},
		{"key", "key,french\ncat,chat\nkey,cle\n", `cat={"key":"cat","french":"chat"} key={"key":"key","french":"cle"}`},
		{"id", "Sales \"Q3\", 2026\n\nid,x,y\n1,2,3\n", `1={"id":"1","x":"2","y":"3"}`},
		{"id", "id,name\n1,x;id;y\n2,z\n", `1={"id":"1","name":"x;id;y"} 2={"id":"2","name":"z"}`},
		{"id", "id,2026\n\nid;name;x\n1;x;y\n2;x;y\n", `1={"id":"1","name":"x","x":"y"} 2={"id":"2","name":"x","x":"y"}`},
		{"id", "# a, b, c\n# d, e\nid,name\n1,x\n", `1={"id":"1","name":"x"}`},
		{"id", "Date,2026-01-31\nid,name\n1,x\n", `1={"id":"1","name":"x"}`},
		{"id", "id\n\nsee, below\nid,name,x\n1,x,y\n", `1={"id":"1","name":"x","x":"y"}`},
		{"id", ",id\n0,a\n", `a={"column 1":"0","id":"a"}`},
	} {
		require.Equal(t, test.want, read1(t, test.file, wholeRows(test.key)))
	}
	require.Equal(t, "a=1", read1(t, "Date,2026-01-31\nkey,value\na,1\n", nil))
	require.Equal(t, "a=1,5 b=2", read1(t, "key;value\na;1,5\nb;2\n", nil))
}

func TestTwoReadingsNeedAChoice(t *testing.T) {
	for _, test := range []struct{ file, why, key string }{
		{"word,kind\ncat,noun\nkey,noun\n", "line 1, with the columns word, kind, or line 3: choose with --header", "key"},
		{"name,value\nlimit,5\nkey,value\na,1\n", "--header", ""},
		{"Key,2026,\nKey,Capital,Code\na,1,2\n", "--header 1 or --header 2", "key"},
		{"id,note,note\n1,a,b\n", `two columns are named note: rename one in the file, or name all columns with --columns and --header 1`, "id"},
		{"key\tvalue\na\t\"b\"\n", "--quotes enclose or --quotes text", ""},
		{"key;a,key\n1;2,3\n", "--separator", "key"},
	} {
		o, _ := options(nil)
		if test.key != "" {
			o, _ = options(wholeRows(test.key))
		}
		_, err := read(test.file, o)
		require.ErrorContains(t, err, test.why, "%q", test.file)
	}
	quotes := func(how string) func(*Options) { return func(o *Options) { o.Quotes = how } }
	require.Equal(t, `a="b"`, read1(t, "key\tvalue\na\t\"b\"\n", quotes(QuotesText)))
	require.Equal(t, "a=b", read1(t, "key\tvalue\na\t\"b\"\n", quotes(QuotesEnclose)))
	require.Equal(t, `a="b c="d"`, read1(t, "key,value\na,\"b\nc,\"d\"\n", quotes(QuotesText)))
	for file, want := range map[string]string{ // the cells decide
		"\"key\"\t\"value\"\n\"a\"\t\"b\"\n":         "a=b",
		"key\tvalue\na\t\"b, c\"\n":                  "a=b, c",
		"key\tvalue\na\t\"b\"\nc\t5\" pipe\n":        `a="b" c=5" pipe`,
		"key\tvalue\na\t\"W\" Y\nb\t\"x, y\"\n":      `a="W" Y b="x, y"`,
		"key\tvalue\na\t\"say \"\"b\"\"\"\nc\t\"d\"": `a=say "b" c=d`,
	} {
		require.Equal(t, want, read1(t, file, nil), "%q", file)
	}
	header := func(line uint) func(*Options) {
		return func(o *Options) { o.Key, o.WholeRow, o.HeaderLine = "key", true, line }
	}
	require.Equal(t, `tree={"key":"tree","noun":"x"}`, read1(t, "word,kind\ncat,noun\nkey,noun\ntree,x\n", header(3)))
	separator := func(o *Options) { o.Separator = "^" }
	require.Equal(t, "a=1", read1(t, "key^value\na^1\n", separator))
}

func TestTablesWithoutHeader(t *testing.T) {
	names, err := ColumnNames(`first name,"a, b",`)
	require.NoError(t, err)
	require.Equal(t, []string{"first name", "a, b", ""}, names)
	names, err = ColumnNames("")
	require.NoError(t, err)
	require.Empty(t, names)
	columns := func(names ...string) func(*Options) { return func(o *Options) { o.Columns = names } }
	require.Equal(t, "a=1 b=2", read1(t, "a;x;1\nb;y;2\n", columns("key", "other", "value")))
	require.Equal(t, "a=1", read1(t, "sep=;\na;1\n", columns("key", "value")))
	again := func(o *Options) {
		o.Columns, o.HeaderLine, o.Key, o.WholeRow = []string{"id", "n1", "n2"}, 1, "id", true
	}
	require.Equal(t, `1={"id":"1","n1":"a","n2":"b"}`, read1(t, "id,note,note\n1,a,b\n", again))
	o, _ := options(columns("key", "value"))
	_, err = read("key,value\na,1\n", o)
	require.ErrorContains(t, err, "leave out --columns")
}

// TestEncodings: what an encoding does not have is refused with its line, and never replaced.
func TestEncodings(t *testing.T) {
	in := func(name string) func(*Options) { return func(o *Options) { o.Encoding = name } }
	require.Equal(t, "a=ü€", read1(t, "key,value\na,\xfc\x80\n", in("windows-1252")))
	require.Equal(t, "a=ü", read1(t, "key,value\na,ü\n", in("utf-8")))
	require.Equal(t, "a=ü\ufffd", read1(t, "\ufeffkey,value\na,ü\ufffd\n", in("windows-1252")))
	long := strings.Repeat("v", 10_000) // more than the decoder passes on at a time
	require.Equal(t, "a="+long, read1(t, `{"key":"a","value":"`+long+"\"}\r"+`{"complete":true,"keys":1}`, nil))
	for _, test := range []struct{ encoding, file, why string }{
		{"windows-1252", "key,value\na,1\nb,\x81\n", "line 3 has bytes that are not windows-1252"},
		{"shift_jis", "key,value\na,\x82\n", "line 2 has bytes that are not shift_jis"},
		{"utf-8", "key,value\na,\xfc\n", "line 2 has bytes that are not utf-8"},
		{"", "k\x00e\x00y\x00", "UTF-16 without a byte-order mark"},
		{"utf-16le", "k\x00", "no column"},
		{"windows-1252", "key,value\na,ü\n", "the file is UTF-8"},
		{"", "\xff\xfek\x00,\x00v\x00\n\x00a\x00,\x00\x3d\xd8\n\x00", "line 2 is not UTF-8"},
		{"", `{"key":"a","value":"\ud83d"}`, "line 1 has half of a surrogate pair"},
		{"", `{"key":"\ud83d\u0061","value":""}`, "line 1 has half of a surrogate pair"},
		{"", `{"key":"a","value":"","meta":{"x":"\ude00"}}`, "line 1 has half of a surrogate pair"},
	} {
		o, _ := options(func(o *Options) {
			o.Encoding = test.encoding
			if strings.HasPrefix(test.file, "\xff") {
				o.Key, o.Value = "k", "v"
			}
		})
		_, err := read(test.file, o)
		require.ErrorContains(t, err, test.why, "%q", test.file)
	}
	require.Equal(t, "a=😀", read1(t, `{"key":"a","value":"\ud83d\ude00"}`, nil))
}

func TestLinesKeepTheirText(t *testing.T) {
	text := func(file string, change func(*Options)) string {
		o, _ := options(change)
		f, err := Open(strings.NewReader(file), o)
		require.NoError(t, err)
		r, err := f.Next()
		require.NoError(t, err, file)
		return strings.TrimSuffix(string(r.Text), "\n")
	}
	prefix := func(o *Options) { o.Prefix = "p/" }
	line := `{"key":"a","value":{"b": "A&B <1.50>"},"meta":{"x":"1"},"version":7}`
	require.Equal(t, line, text(line, nil))
	require.Equal(t, `{"key":"p/a","value":{"b": "A&B <1.50>"},"meta":{"x":"1"},"version":7}`, text(line, prefix))
	require.Equal(t, `{"key_base64":"cC__AA","value_base64":"AA"}`, text(`{"key_base64":"_wA","value_base64":"AA"}`, prefix))
	require.Equal(t, `{"key":"a","value":"1"}`, text(`{"id":"a","ttl":null,"text":"1"}`, func(o *Options) { o.Key, o.Value = "id", "text" }))
	require.Equal(t, `{"key":"u/7","content_type":"application/json","value":{"id":7, "x":"<"}}`,
		text(`{"id":7, "x":"<"}`, func(o *Options) { o.Key, o.WholeRow, o.Prefix = "id", true, "u/" }))
	require.Equal(t, line, text(line, wholeRows("key")))
	zeros := strings.Repeat(`\u0000`, 100_000)
	require.Less(t, len(text(`{"key":"a","value":"`+zeros+`"}`, nil)), 140_000)

	for line, why := range map[string]string{
		`{"id":"ann","value":"1"}`:               "no field key|field id",
		`{"key":"a","value":"1","tags":["x"]}`:   "the field tags",
		`{"key":1,"value":"x"}`:                  "a key that is not text",
		`{"key":"a","key":"b","value":"x"}`:      "the field key twice",
		`{"key":"","value":"x"}`:                 "an empty key",
		`{"key":"a","value":"x","if_version":3}`: "a condition",
	} {
		for _, change := range []func(*Options){nil, prefix} { // alike with and without a prefix
			o, _ := options(change)
			_, err := read(line, o)
			require.Error(t, err, line)
			require.Regexp(t, why, err.Error())
		}
	}
}

func TestOtherFilesAreNamed(t *testing.T) {
	for file, why := range map[string]string{
		"\x1f\x8b\x08\x00":                        "zcat",
		"PK\x03\x04 xl/workbook.xml":              "workbook",
		"{\n  \"key\": \"a\"\n}":                  "jq -c .",
		"[\n{\"key\":\"a\",\"value\":\"1\"}]":     "jq -c",
		"\"Title\nkey,value\na,1\n":               "line 1: a quotation mark opens a cell",
		"x\n\"Title\nkey,value\na,1\n":            "line 2: a quotation mark opens a cell",
		"{draft}\nkey,value\n":                    "--format csv",
		"# all\n{\"key\":\"a\",\"value\":\"\"}\n": "--format ndjson",
		"```\nkey,value\na,1\n```\n":              "line 4",
		`{"key":"a"}`:                             "no value",
	} {
		o, _ := options(nil)
		_, err := read(file, o)
		require.ErrorContains(t, err, why, "%q", file)
	}
	require.Equal(t, "a=1", read1(t, "[Draft] Prices,\nkey,value\na,1\n", nil))
}

// TestLongLines: a line ends the reading once it is longer than any value, but escapes may take more room.
func TestLongLines(t *testing.T) {
	slowtest.Mark(t)
	o, _ := options(nil)
	source := &counting{r: io.MultiReader(strings.NewReader(`{"key":"a","value":"`), endless{})}
	f, err := Open(source, o)
	require.NoError(t, err)
	_, err = f.Next()
	require.ErrorContains(t, err, "line 1 has over")
	require.Less(t, source.n, 2*maxLineBytes)
	f, err = Open(strings.NewReader(`{"key":"a","value":"`+strings.Repeat(`\u0000`, 5<<20)+`"}`), o)
	require.NoError(t, err)
	r, err := f.Next()
	require.NoError(t, err)
	require.Less(t, len(r.Text), 7<<20)
}

type endless struct{}

func (endless) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = 'x'
	}
	return len(p), nil
}

type counting struct {
	r io.Reader
	n int
}

func (c *counting) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += n
	return n, err
}

// TestNamesInMessages: they cannot control a terminal, and there are not too many of them.
func TestNamesInMessages(t *testing.T) {
	o, notices := options(nil)
	_, err := read("key,value,\x1b[31mred,\u202egnp.exe\na,1,2,3\n", o)
	require.NoError(t, err)
	require.Contains(t, (*notices)[0], `"\x1b[31mred", "\u202egnp.exe"`)
	o, _ = options(nil)
	_, err = read("key"+strings.Repeat(",name", 100_000)+"\na,1\n", o)
	require.ErrorContains(t, err, "and 99989 more")
	require.Less(t, len(err.Error()), 1000)
}

// FuzzOpen: each record is one line of JSON, which keeps its text and has no replacement character that the file has not.
func FuzzOpen(f *testing.F) {
	f.Add("key,value\na,\"1\"\n", false)
	f.Add(`{"key":"a","value":"\ud83d\ude00","meta":{"x":"\\"}}`, true)
	f.Add("\xff\xfek\x00e\x00y\x00", false)
	f.Add("T\n\nkey;value;x\na;\"b;\"\"\"\r\n", true)
	f.Add("key\tvalue\na\t5\" x\n\"b\"\t\"c\"", false)
	f.Fuzz(func(t *testing.T, file string, change bool) {
		o, _ := options(func(o *Options) {
			if change {
				o.Prefix, o.WholeRow = "p/", strings.HasPrefix(file, "T")
			}
		})
		source, err := Open(strings.NewReader(file), o)
		for err == nil {
			var r Record
			if r, err = source.Next(); err != nil {
				break
			}
			var line api.BatchLine
			if err := json.Unmarshal(r.Text, &line); err != nil || strings.Count(string(r.Text), "\n") != 1 {
				if json.Valid(r.Text) && strings.HasPrefix(strings.TrimSpace(file), "{") {
					return // a field of another type, which the gateway refuses
				}
				t.Fatalf("%q: %v", r.Text, err)
			}
			if strings.ContainsRune(line.Key, '\ufffd') && !strings.ContainsAny(file, "\ufffd\x00") && !strings.Contains(strings.ToLower(file), `\ufffd`) {
				t.Fatalf("%q: a replacement character in the key", r.Text)
			}
		}
	})
}

// FuzzMembers: a line is split if encoding/json/v2 accepts it as an object, and has the members that it finds.
func FuzzMembers(f *testing.F) {
	for _, text := range []string{
		`{"a":1,"b":[{"c":"}"}, -1.5e3 ],"\u0064":"\\\"","e":{},"f":true , "g" : null }`,
		`{ }`, `{}{}`, `{"a":1,}`, `{"a":1`, `[]`, `{"a":["\ud83d"]}`, "{\"\xff\":1}", `{"a":1,"a":2}`,
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		text = strings.TrimSpace(text)
		var want map[string]json.RawMessage
		wantErr := jsonv2.Unmarshal([]byte(text), &want, jsontext.AllowDuplicateNames(true))
		got := map[string]json.RawMessage{}
		err := new(memberReader).forEach([]byte(text), func(quoted, value []byte) error {
			name, err := jsontext.AppendUnquote(nil, quoted)
			got[string(name)] = value
			return err
		})
		require.Equal(t, wantErr == nil && want != nil, err == nil, "%q", text)
		if err == nil {
			require.Equal(t, want, got, "%q", text)
		}
	})
}

func TestSpacesAfterSeparators(t *testing.T) {
	const typed = "value, key\n1, a\n 2,  \"b, c\"\n, d"
	o, notices := options(nil)
	got, err := read(typed, o)
	require.NoError(t, err)
	require.Equal(t, []string{"a=1", "b, c= 2", "d="}, got)
	require.Contains(t, strings.Join(*notices, "\n"), "to store them, use --separator comma")

	o, _ = options(func(o *Options) { o.Separator = "comma" })
	got, err = read("key, value\na, 1\n", o)
	require.NoError(t, err)
	require.Equal(t, []string{"a= 1"}, got)

	o, _ = options(nil)
	got, err = read("key,value\na, 1\n", o)
	require.NoError(t, err)
	require.Equal(t, []string{"a= 1"}, got, "the header has no space, so this one is data")
}
