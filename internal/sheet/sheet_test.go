package sheet

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRowsFindTheirTables(t *testing.T) {
	dir := t.TempDir()
	t.Setenv(DirVariable, dir)
	rates, goals := New("redis", "command", "rate"), New("redis", "goal", "met")
	rates.Row(t, "SET", "9")
	goals.Row(t, "a|b")
	rates.Note(t, "Redis 7.")
	rates.Row(t, "GET", "20")
	file, err := os.ReadFile(filepath.Join(dir, "redis"+Suffix))
	require.NoError(t, err)
	s, err := Read(bytes.NewReader(file))
	require.NoError(t, err)
	require.Equal(t, "Today.\nRedis 7.\n\n| command | rate |\n|---|---|\n| SET | 9 |\n| GET | 20 |\n\n| goal | met |\n|---|---|\n| a\\|b |  |\n",
		s.Markdown("Today."))
}

func FuzzRead(f *testing.F) {
	for _, seed := range []string{`{"header":["a"],"cells":["1"]}`, `{"header":["a","b"],"cells":["1"]}`, `{"note":"n"}{}`, `[`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		s, err := Read(bytes.NewReader(file))
		if err != nil {
			return
		}
		for _, one := range s.Tables {
			require.Len(t, one.Rows[0], len(one.Header))
		}
	})
}
