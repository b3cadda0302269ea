package logging

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// reader is a log file whose writes can block.
type reader struct {
	awake sync.Mutex // a test locks it to block writes
	text  bytes.Buffer
	err   error
}

func (r *reader) Write(b []byte) (int, error) {
	r.awake.Lock()
	defer r.awake.Unlock()
	if r.err != nil {
		return 0, r.err
	}
	return r.text.Write(b)
}

func (r *reader) read() string {
	r.awake.Lock()
	defer r.awake.Unlock()
	return r.text.String()
}

// TestWriteReturnsAfterTheLineIsOut checks that a line is written when Write returns. Otherwise the last lines before a
// panic would be lost.
func TestWriteReturnsAfterTheLineIsOut(t *testing.T) {
	r := &reader{}
	w := NewWriter(r, nil)
	w.writeTimeout = time.Hour
	for range 100 {
		_, err := w.Write([]byte("line\n"))
		require.NoError(t, err)
	}
	require.Equal(t, strings.Repeat("line\n", 100), r.read())
	w.Close(time.Hour)
}

func TestNobodyReadsTheLog(t *testing.T) {
	r := &reader{}
	logger, w, err := ForMember(r, Text, "info")
	require.NoError(t, err)
	r.awake.Lock()
	before := Dropped()
	value := strings.Repeat("x", maxQueuedBytes/16)
	const lines = 40
	for i := range lines {
		logger.Info("long", "value", value, "line", string(rune('A'+i))) // returns although nothing reads the log
	}
	missed := Dropped() - before
	require.Greater(t, missed, uint64(lines/2))
	r.awake.Unlock()
	w.Close(time.Hour)
	text := r.read()
	require.EqualValues(t, lines-missed+1, strings.Count(text, "\n"))
	require.Contains(t, text, "line=A")
	last := text[strings.LastIndexByte(strings.TrimSpace(text), '\n')+1:]
	require.Contains(t, last, "log lines were dropped")
	require.Contains(t, last, fmt.Sprintf("lines=%d", missed))
	logger.Info("after the end")
	require.Equal(t, text, r.read())
}

func TestCloseDoesNotWaitForever(t *testing.T) {
	r := &reader{}
	w := NewWriter(r, nil)
	r.awake.Lock()
	_, err := io.WriteString(w, "stuck\n")
	require.NoError(t, err)
	w.Close(time.Millisecond)
	r.awake.Unlock()
	w.Close(time.Hour)
	require.Equal(t, "stuck\n", r.read())
}

func TestLinesThatFailAreCounted(t *testing.T) {
	r := &reader{err: errors.New("broken pipe")}
	w := NewWriter(r, nil)
	before := Dropped()
	_, err := io.WriteString(w, "lost\n")
	require.NoError(t, err)
	w.Close(time.Hour)
	require.Equal(t, before+1, Dropped())
}
