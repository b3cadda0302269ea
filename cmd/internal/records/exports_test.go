package records

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

// These have the form of etcdctl 3.4 and Consul 1.7.
const (
	etcdSample = `{"header":{"cluster_id":14841639068965178418,"member_id":10276657743932975437,"revision":5,"raft_term":2},"kvs":[` +
		`{"key":"L2E=","create_revision":2,"mod_revision":2,"version":1,"value":"b25l"},` +
		`{"key":"ZW1wdHk=","create_revision":3,"mod_revision":3,"version":1},` +
		`{"key":"bG9jaw==","create_revision":4,"mod_revision":4,"version":1,"value":"bWU=","lease":7587883254436352773},` +
		`{"key":"+/8=","create_revision":5,"mod_revision":5,"version":1,"value":"+/8="}],"count":4}` + "\n"
	consulSample = "[\n\t{\n\t\t\"key\": \"app/a\",\n\t\t\"flags\": 42,\n\t\t\"value\": \"b25l\"\n\t},\n" +
		"\t{\n\t\t\"key\": \"folder/\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"\"\n\t},\n" +
		"\t{\n\t\t\"key\": \"job/.lock\",\n\t\t\"flags\": 3304740253564472344,\n\t\t\"value\": \"\"\n\t}\n]\n"
	consulList = `[{"LockIndex":0,"Key":"a","Flags":7,"Value":"b25l","CreateIndex":5,"ModifyIndex":5},` +
		`{"LockIndex":0,"Key":"b/","Flags":0,"Value":null,"CreateIndex":6,"ModifyIndex":6},` +
		`{"LockIndex":1,"Key":"c","Flags":0,"Value":"bWU=","Session":"adf4238a","CreateIndex":7,"ModifyIndex":7}]`
)

// readExport returns the lines of the records, the omissions and the notices.
func readExport(from io.Reader, change func(*Options)) (out []string, _ error) {
	o, _ := options(change)
	o.Notice = func(text string) { out = append(out, text) }
	o.MaxValue = func() (int, error) { return 3, nil }
	o.OnOmission = func(one Omission) error {
		out = append(out, map[OmissionCause]string{Temporary: "temporary ", Unfit: "unfit "}[one.Cause]+one.String())
		return nil
	}
	f, err := Open(from, o)
	for err == nil {
		var r Record
		if r, err = f.Next(); err == nil {
			out = append(out, strings.TrimSpace(string(r.Text)))
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return out, err
}

func TestExportsAreRecognized(t *testing.T) {
	const a = `{"key":"a","value":"one","ttl":"none"}`
	for file, want := range map[string][]string{
		etcdSample: {
			`{"key":"/a","value":"one","ttl":"none"}`, `{"key":"empty","value":"","ttl":"none"}`, `temporary key "lock": it has a lease`,
			`{"key_base64":"-_8","value_base64":"-_8","ttl":"none"}`,
		},
		consulSample: {
			`{"key":"app/a","value":"one","meta":{"consul-flags":"42"},"ttl":"none"}`, `{"key":"folder/","value":"","ttl":"none"}`,
			`temporary key "job/.lock": it belongs to a lock`,
		},
		`{"header":{"revision":1}}`: nil,
		"[]\n":                      nil,
		"{\n  \"header\": {\n \"revision\": \"1\"},\n \"kvs\": [{\"key\": \"YQ==\", \"value\": \"b25l\", \"lease\": \"0\"}], \"count\": \"1\"}": {a},
		strings.Repeat(`{"kvs":[{"key":"YQ==","value":"b25l"}]}`+"\n", 2):                                                                       {a, a},
		`{"kvs":[{"key":"YQ==","value":"Zm91cg=="},{"key":"LnJlZGlzLzE=","value":"b25l"}]}`: {
			`unfit key "a": the value has 4 bytes, and the gateway allows 3 (--max-value-bytes)`,
			`unfit key ".redis/1": keys that begin with .redis/ are reserved`,
		},
		consulList: {`{"key":"a","value":"one","meta":{"consul-flags":"7"},"ttl":"none"}`, `{"key":"b/","value":"","ttl":"none"}`, `temporary key "c": a session holds it`},
		`[{"key":"a\ufffd","flags":0,"value":""},{"key":"` + "\ufffd" + `","flags":0,"value":""}]`: {
			"unfit key \"a\ufffd\": its name has U+FFFD, with which the export replaces bytes that are not UTF-8",
			"unfit key \"\ufffd\": its name has U+FFFD, with which the export replaces bytes that are not UTF-8",
		},
	} {
		for _, from := range []io.Reader{strings.NewReader(file), iotest.OneByteReader(strings.NewReader(file))} {
			got, err := readExport(from, nil)
			require.NoError(t, err, file)
			require.Equal(t, want, got, file)
		}
	}
}

func TestChangedExportsAreRefused(t *testing.T) {
	for file, want := range map[string]string{
		`{"kvs":[{"key":"YQ==","value":"b25l"}],"more":true,"count":2}`: "without --limit",
		`{"header":{"revision":1},"count":2}`:                           "without --count-only",
		`{"kvs":[{"key":"YQ==","value":"plain text"}]}`:                 "do not change the file",
		`{"kvs":[{"key":"YQ==","other":1}]}`:                            "unknown field",
		`{"kvs":[{"key":"YQ=="}],"count":1}`:                            "--keys-only",
		`{"kvs":[{"key":"YQ==","value":"b25l"}],"count":2}`:             "counts 2 keys in a range, and lists 1",
		`{"kvs":[{"value":"b25l"}],"count":1}`:                          "lacks its name",
		`[{"key":"a","flags":0}]`:                                       "lacks its name or its value",
		`[{"key":"` + "\xfc" + `","flags":0,"value":""}]`:               "--encoding",
		`["a","b/"]`: "?recurse",
		`[{"key":"a","flags":0,"value":"","namespace":"x"},{"key":"a","flags":0,"value":""}]`: "another namespace",
		`{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":""}`:          "the keys of etcd have, whose values are base64",
		`{"key":"a","flags":0,"value":"b25l"}`:                                                "the keys of Consul have, whose values are base64",
		"REDIS0010\xfa":                                                                       "import from redis://",
	} {
		_, err := readExport(strings.NewReader(file), nil)
		require.ErrorContains(t, err, want, file)
	}
}

// pageOf returns what etcdctl prints for a range whose keys are single letters.
func pageOf(keys string, limit int) string {
	var kvs []string
	for _, key := range []byte(keys[:min(limit, len(keys))]) {
		kvs = append(kvs, fmt.Sprintf(`{"key":%q,"value":"eA=="}`, base64.StdEncoding.EncodeToString([]byte{key})))
	}
	return fmt.Sprintf(`{"header":{"revision":9},"kvs":[%s],"more":%t,"count":%d}`+"\n", strings.Join(kvs, ","), len(keys) > limit, len(keys))
}

// TestPagesOfEtcd tries each selection of the pages that has the first one. No count can show that the first one is missing.
func TestPagesOfEtcd(t *testing.T) {
	const keys, limit = "abcdefghij", 3
	for _, step := range []int{limit, limit - 1} { // a page begins after the last key of the one before, or with it
		var pages []string
		for from := 0; len(pages) == 0 || from-step+limit < len(keys); from += step {
			pages = append(pages, pageOf(keys[from:], limit))
		}
		for selected := 1; selected < 1<<len(pages); selected += 2 {
			file := ""
			for i, page := range pages {
				if selected>>i&1 == 1 {
					file += page
				}
			}
			for _, otherRange := range []string{"", pageOf("A", limit)} {
				_, err := readExport(strings.NewReader(otherRange+file+otherRange), nil)
				if selected == 1<<len(pages)-1 {
					require.NoError(t, err, file)
				} else {
					require.ErrorContains(t, err, "more keys", file)
				}
			}
		}
	}
}

func TestEmptyExportsAreRefused(t *testing.T) {
	for _, format := range []string{Etcd, Consul} {
		for _, file := range []string{"", "\r\n", "\xef\xbb\xbf", "\xff\xfe"} {
			_, err := readExport(strings.NewReader(file), func(o *Options) { o.Format = format })
			require.ErrorContains(t, err, "the file is empty", "%q", file)
		}
	}
}

// TestCutExportsAreRefused: no beginning of an export counts as a whole one.
func TestCutExportsAreRefused(t *testing.T) {
	for _, file := range []string{etcdSample, consulSample, consulList} {
		for end := 1; end < len(strings.TrimSpace(file)); end++ {
			_, err := readExport(strings.NewReader(file[:end]), nil)
			require.Error(t, err, file[:end])
		}
	}
}

// TestExportsAreReadKeyByKey: the first record needs only the beginning of an endless export.
func TestExportsAreReadKeyByKey(t *testing.T) {
	for _, begin := range []string{`{"kvs":[{"key":"YQ=="},`, `[{"key":"a","flags":0,"value":""},`} {
		o, _ := options(nil)
		f, err := Open(io.MultiReader(strings.NewReader(begin+strings.Repeat(" ", 4*bufferBytes)), iotest.ErrReader(errors.New("too far"))), o)
		require.NoError(t, err)
		_, err = f.Next()
		require.NoError(t, err)
	}
}

// FuzzExports: the records of an export do not depend on the pieces in which it arrives.
func FuzzExports(f *testing.F) {
	f.Add(etcdSample, true)
	f.Add(consulSample, false)
	f.Add(consulList, false)
	f.Add(pageOf("abc", 2)+pageOf("bc", 2), true)
	f.Fuzz(func(t *testing.T, file string, etcd bool) {
		format := func(o *Options) { o.Format, o.Encoding = map[bool]string{true: Etcd, false: Consul}[etcd], "utf-8" }
		whole, err := readExport(strings.NewReader(file), format)
		if err != nil {
			return
		}
		pieces, err := readExport(iotest.OneByteReader(strings.NewReader(file)), format)
		require.NoError(t, err)
		require.Equal(t, whole, pieces)
	})
}
