package store

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzDamageFile(f *testing.F) {
	f.Add("1 2", "18446744073709551615")
	f.Fuzz(func(t *testing.T, tables, values string) {
		var read, again damageTracker
		read.init()
		again.init()
		if read.decode(encodeText(damageFormat, textField{"tables", tables}, textField{"values", values})) == nil {
			require.NoError(t, again.decode(read.encode()))
			require.Equal(t, read.encode(), again.encode())
		}
	})
}

func FuzzManifestRecords(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x00\x01\x00\x01a\x00\x00\x00\x00\x01\x00\x01b"))
	f.Fuzz(func(t *testing.T, content []byte) {
		valid := validPrefixLength(content)
		require.LessOrEqual(t, valid, len(content))
		require.Equal(t, valid, validPrefixLength(content[:valid]))
		require.False(t, hasRecordAfter(content, valid) && valid == len(content))
	})
}
