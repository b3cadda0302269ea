package compare

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSecondReading(t *testing.T) {
	c := New(func(key string) string { return key })
	const first = `{"key":"same","value":"1"}
{"key":"written","value":"1"}
{"key":"deleted","value":"1"}
{"key":"expired","value":"1","expires":"2000-01-01T00:00:00Z"}
`
	const second = `{"key":"same","value":"1"}
{"key":"written","value":"2"}
{"key":"new","value":"1"}
`
	for side, text := range map[*Side]string{&c.Source: first, &c.Cluster: first, c.RereadSide(): second} {
		_, err := io.WriteString(side, text)
		require.NoError(t, err)
	}
	shown := ""
	got, err := c.Finish(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC), func(line []byte) error {
		shown += string(line)
		return nil
	})
	require.NoError(t, err)
	require.NoError(t, c.Close())
	require.Equal(t, Result{Equal: 2, Changed: 3}, got)
	require.Equal(t, "changed in the source: deleted\nchanged in the source: new\nchanged in the source: written\n", shown)
}

func TestComparison(t *testing.T) {
	const (
		a    = `{"key":"a","value":"1"`
		set  = `{"key":"a","content_type":"application/vnd.kring.set","value":`
		list = `{"key":"a","content_type":"application/vnd.kring.list","value":`
		xy   = `"*2\r\n$1\r\nx\r\n$1\r\ny\r\n"`
		yx   = `"*2\r\n$1\r\ny\r\n$1\r\nx\r\n"`
	)
	for _, test := range []struct {
		source, cluster, shown string
		want                   Result
	}{
		{a, `{"key_base64":"YQ","value_base64":"MQ","version":7`, "", Result{Equal: 1}},
		{`{"key":"a","value":"0"}` + "\n" + a, a, "", Result{Equal: 1}},
		{a, `{"key":"a","value":"2"`, "differs: a: a string of 1 byte with another content", Result{Different: 1}},
		{a, `{"key":"b","value":"1"`, "only in the source: a\nonly in the cluster: b", Result{Missing: 1, Extra: 1}},
		{a, `{"key":"hidden","value":"1"`, "only in the source: a", Result{Missing: 1}},
		{a + `,"meta":{"x":"1"}`, a, "differs: a: it has another content type, encoding or metadata", Result{Different: 1}},
		{set + xy, set + yx, "", Result{Equal: 1}},
		{list + xy, list + yx, "differs: a: a list of 2 elements with another content", Result{Different: 1}},
		{list + xy, set + xy, "differs: a: a list of 2 elements in the source, a set of 2 elements in the cluster", Result{Different: 1}},
		{set + `"no array"`, set + `"no array"`, "", Result{Equal: 1}},
		{a + `,"expires":"2030-01-02T00:00:00Z"`, a + `,"expires":"2030-01-02T00:00:02Z"`, "", Result{Equal: 1}},
		{
			a + `,"expires":"2030-01-02T00:00:00Z"`, a + `,"expires":"2030-01-02T00:00:03Z"`,
			"differs: a: it expires at 2030-01-02T00:00:00Z in the source, at 2030-01-02T00:00:03Z in the cluster", Result{Different: 1},
		},
		{a + `,"ttl":"1h"`, a + `,"expires":"2030-01-02T00:00:00Z"`, "", Result{Equal: 1}},
		{a + `,"ttl":"1h"`, a, "differs: a: it expires after a TTL in the source, never in the cluster", Result{Different: 1}},
		{a + `,"expires":"2029-12-31T00:00:00Z"`, `{"key":"b","value":"1","expires":"2030-01-02T00:00:00Z"`, "only in the cluster: b", Result{Expired: 1, Extra: 1}},
	} {
		c := New(func(key string) string { return strings.TrimPrefix(key, "hidden") })
		_, err := io.Copy(&c.Source, iotest.OneByteReader(strings.NewReader(test.source+"}\n")))
		require.NoError(t, err)
		_, err = io.WriteString(&c.Cluster, test.cluster+"}\n")
		require.NoError(t, err)
		var shown []byte
		got, err := c.Finish(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC), func(line []byte) error {
			shown = append(shown, line...)
			return nil
		})
		require.NoError(t, err)
		require.NoError(t, c.Close())
		require.Equal(t, test.want, got, test)
		require.Equal(t, test.shown, strings.TrimSpace(string(shown)))
	}
}
