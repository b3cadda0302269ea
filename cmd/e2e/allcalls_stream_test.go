package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
)

// cliStream runs a continuous backup, finds a delete in it, and restores the round's keys and the bank as of before.
func (r *round) cliStream() {
	dir := filepath.Join(r.dir, "stream", filepath.Base(r.prefix))
	var messages bytes.Buffer
	stream := exec.CommandContext(r.ctx, r.kring, r.at("backup", dir, "--continuous")...)
	stream.Env, stream.Stderr = []string{"HOME=" + r.dir, "SSL_CERT_FILE=" + r.certificate}, &messages
	r.ok(stream.Start())
	stop := sync.OnceValue(func() error {
		err := stream.Process.Signal(os.Interrupt)
		return errors.Join(err, stream.Wait())
	})
	defer func() {
		ended := recover()
		if f, failed := ended.(finding); failed {
			err := stop()
			f.text += fmt.Sprintf("; the stream ends with %v, and says: %s", err, &messages)
			ended = f
		}
		if ended != nil {
			panic(ended)
		}
	}()
	c := r.dial()
	defer c.Close()
	r.within(roundWithin, "the stream has begun", func() bool { return len(periodsIn(r.offline("backup list", dir, "-o", "json"))) > 0 })
	type row struct {
		Before        string
		Puts, Deletes int
	}
	changes := func(key string) []row {
		code, out, complaint := r.try("", "backup changes", dir, "--key", r.prefix+key, "-o", "json")
		r.true(code == exit.OK || code == exit.NotFound, "kring backup changes: %s", complaint)
		return linesOf[row](r, out)
	}
	await := func(key string, found func(row) bool) (rows []row) {
		r.until("the stream has a change of "+key, func() bool {
			rows = slices.DeleteFunc(changes(key), func(c row) bool { return !found(c) })
			return len(rows) > 0
		})
		return rows
	}
	// A new copy has no history. If all copies of a partition move during the first backup, the first period ends at once.
	r.within(roundWithin, "the stream has caught up", func() bool {
		c.expect("set @probe 1 => OK")
		return len(changes("probe")) > 0
	})
	r.fillTrees(c)
	await("trees/h", func(c row) bool { return c.Puts > 0 })
	c.expect("del @trees/h @trees/l @trees/x => 3")
	at := "--at=" + await("trees/h", func(c row) bool { return c.Deletes > 0 })[0].Before
	r.cli("restore", dir, at, "--prefix", r.prefix+"trees/")
	r.requireTrees(c, r.prefix+"trees/")
	r.cli("restore", dir, at, "--prefix", bankPrefix, "--to-prefix", r.prefix+"bank/")
	var restored api.Keys
	r.get(api.KeysPath+"?values=true&prefix="+r.prefix+"bank/", &restored)
	var balances []string
	for _, k := range restored.Keys {
		balances = append(balances, *k.Value)
	}
	r.balanced(balances)
	r.offline("backup verify", dir)
	r.ok(stop())
	r.true(!bytes.Contains(messages.Bytes(), []byte("has stopped")), "the stream says: %s", &messages)
	r.ok(os.RemoveAll(dir))
}
