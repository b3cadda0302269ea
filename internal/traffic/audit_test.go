package traffic

import (
	"bytes"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// heldLog is a log that blocks until open is closed.
type heldLog struct {
	open chan struct{}
	text bytes.Buffer
}

func (l *heldLog) Write(line []byte) (int, error) {
	<-l.open
	return l.text.Write(line)
}

func auditing(prefixes ...string) (*Observer, *heldLog) {
	l := &heldLog{open: make(chan struct{})}
	return NewObserver(slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelError})), prefixes), l
}

func TestAuditLogsWritesBelowItsPrefixes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, log := auditing("users/")
		close(log.open)
		write := func(key string) KeyAccess { return KeyAccess{Key: []byte(key), Writes: true, Operation: "put"} }
		wipe := func(prefix string) KeyAccess {
			return KeyAccess{Key: []byte(prefix), Prefix: true, Writes: true, Operation: "delete"}
		}
		o.Observe(true, 0, func() Request {
			return Request{Token: "shop", Address: "10.0.0.7:4711", Outcome: "ok", Accesses: []KeyAccess{
				write("users/1\nby=root \x1b[2J"), write("users/\xff"), write("user"), {Key: []byte("users/read"), Operation: "get"},
				wipe("us"), wipe("users/old/"), wipe("carts/"),
			}}
		})
		o.Observe(true, 0, func() Request { return Request{Unauthorized: true, Accesses: []KeyAccess{write("users/2")}} })
		o.Audit.Flush()
		const head = `level=INFO msg="a client has sent a write" audit=true by=shop from=10.0.0.7:4711 operation=`
		require.Equal(t, head+`put key="users/1\nby=root \x1b[2J" outcome=ok`+"\n"+head+"put key_base64=dXNlcnMv_w outcome=ok\n"+
			head+"delete prefix=us outcome=ok\n"+head+"delete prefix=users/old/ outcome=ok\n",
			regexp.MustCompile(`time=\S+ `).ReplaceAllString(log.text.String(), ""))
	})
}

func TestBlockedLogStallsNoRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, log := auditing("")
		const sent, keyBytes = 3000, 4096
		for range sent {
			o.Observe(true, 0, func() Request {
				return Request{Accesses: []KeyAccess{{Key: bytes.Repeat([]byte("k"), keyBytes), Writes: true, Operation: "put"}}}
			})
		}
		o.Audit.Flush() // gives up
		const kept = maxAuditQueueBytes / (keyBytes + lineOverheadBytes)
		require.InDelta(t, sent-kept, o.Audit.Dropped(), 0)
		close(log.open)
		o.Audit.Flush()
		require.Equal(t, kept, strings.Count(log.text.String(), AuditMessage))
		require.Contains(t, log.text.String(), `audit lines were dropped, because the log is too slow" audit=true lines=1029`)
	})
}
