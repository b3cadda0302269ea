package records

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRowsThatAreNoRecordsAreRefused(t *testing.T) {
	for file, why := range map[string]string{
		"key|value\na|1\n(1 row)\n":                      "line 3 is a footer",
		"key,value\na,1\n(1 Zeile),\nb,2\n":              "line 3 is a footer",
		"key,value\na,1\n\n2 rows selected.\n":           "line 4 is a footer",
		"key,value\r\n---,-----\r\na,1\r\n":              "line 2 is a ruler",
		"key,value\n-,-\na,1\n":                          "line 2 is a ruler",
		"|key|value|\n|:--|--:|\n|a|1|\n":                "line 2 is a ruler",
		" key | value\n-----+-------\n a   | 1\n":        "line 2 is a ruler",
		"key,value\na,1\n=====,=====\nb,2\n":             "line 3 is a ruler",
		"key,value\na,1\nkey,value\nb,2\n":               "line 3 repeats the header",
		"key,value\na,1\n\ufeffValue, Key\n2,b\n":        "line 3 repeats the header",
		"\"key\",\"value\"\na,1\n\"key\",\"value\"\n":    "line 3 repeats the header",
		"key,value\na,1\nb":                              "line 3 has only 1 of 2 cells",
		"key,value\na,1\nPage 2\nb,2\n":                  "line 3 has only 1 of 2 cells",
		"key,value,note\na,1,x\nb,2\n\n":                 "line 3 has only 2 of 3 cells",
		"key,value\na,1\nb,2\nTotal,3\n":                 "line 4 looks like the total",
		"key,value\na,1\n,\nSource: our own figures,\n":  "line 4 looks like a note",
		"key,value\na,1\nb,2\na,3\n":                     "line 2 and line 4 have the same key, a,",
		"key,value\n\"a:\"\"\",1\nb,2\n\"a:\"\"\",3\nc,": "line 2 and line 4 have the same key",
	} {
		o, _ := options(nil)
		_, err := read(file, o)
		require.ErrorContains(t, err, why, "%q", file)
	}
	for file, why := range map[string]string{
		"id\n1\n(1 row)\n":                           "line 3 is a footer",
		"id,name,city\n1,Ann,Rome\n2,Bo":             "line 3 has only 2 of 3 cells",
		"id,name\n1,Ann\n1,Bob\n":                    "line 2 and line 3 have the same key",
		`{"id":1,"n":"a"}` + "\n" + `{"id":1,"n":2}`: "line 1 and line 2 have the same key",
	} {
		o, _ := options(wholeRows("id"))
		_, err := read(file, o)
		require.Error(t, err, file)
		require.Regexp(t, why, err.Error())
	}
}

func TestRecordsThatResembleOtherRows(t *testing.T) {
	for file, want := range map[string]string{
		"key,value\na,---\n-,-\n--x,1\n-1,-2\n":                      "a=--- -=- --x=1 -1=-2",
		"key,value\n\"---\",---\n\"(2 rows)\",\n":                    "---=--- (2 rows)=",
		"key,value\n(2 rows),x\nkey,key\nvalue,1\n":                  "(2 rows)=x key=key value=1",
		"key,value\ntotal,3\na,\n\nb,2":                              "total=3 a= b=2",
		"key,value,note\na,1\nb,2,x\n":                               "a=1 b=2",
		"key,value,,\na,1\nb,2\n":                                    "a=1 b=2",
		"key,value,note\na,1,x\na,1,y\n":                             "a=1 a=1",
		`{"key":"a","value":"1"}` + "\n" + `{"key":"a","value":"2"}`: "a=1 a=2",
	} {
		require.Equal(t, want, read1(t, file, nil), "%q", file)
	}
}

func TestSharedKeysAreFoundBeyondTheMemory(t *testing.T) {
	const rows = 3 * initialRowSlots
	var table strings.Builder
	for i := range rows {
		fmt.Fprintf(&table, "k%d,%d\n", i, i)
	}
	for last, why := range map[string]string{
		"k3000,3000": "EOF",
		"k3000,x":    "line 3002 and line 3074 have the same key, k3000,",
		"k1,x":       "line 3 and line 3074 have the same key, k1,",
	} {
		o, _ := options(nil)
		f, err := Open(strings.NewReader("key,value\n"+table.String()+last), o)
		require.NoError(t, err)
		f.uniqueKeys.maxSlots, f.uniqueKeys.overflow.MaxMemoryBytes = 2*initialRowSlots, 64<<10
		for err == nil {
			_, err = f.Next()
		}
		require.ErrorContains(t, err, why)
		require.Len(t, f.uniqueKeys.slots, 2*initialRowSlots)
		require.NoError(t, f.Close())
	}
}

func TestNotesOfSeveralLines(t *testing.T) {
	o, _ := options(nil)
	for _, notes := range []string{"By Ann,\nConfidential,\n", "By Ann,\r\n\r\n\"Acme, Inc.\",\"\"\r\nPage 1"} {
		_, err := read("key,value\na,1\n\n"+notes, o)
		require.ErrorContains(t, err, "line 4 looks like a note", notes)
	}
	for _, rows := range []string{"a,1\n\nb,\nc,\"3\"\n", "\na,1\n\nb,\n\nc,\n\n"} {
		_, err := read("key,value\n"+rows, o)
		require.NoError(t, err, rows)
	}
}
