package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
)

func (r *round) cliKeys() {
	key, value := r.prefix+"a", r.value("a")
	r.contains(r.execute(0, value, "put", r.at(key, "-")...), "created")
	r.execute(exit.PreconditionFailed, "", "put", r.at(key, "x", "--if-absent")...)
	r.equal(value, strings.TrimSpace(r.cli("get", key)))
	r.contains(r.cli("touch", key, "1h"), "version")
	r.equal("5\n", r.cli("incr", r.prefix+"n", "5"))
	r.cli("txn", "put", r.prefix+"b", "2", "delete", r.prefix+"n")
	r.equal(key+"\n"+r.prefix+"b\n", r.cli("ls", r.prefix))
	r.contains(r.cli("du", r.prefix), "(total)")
	var usage api.Usage
	r.get(api.UsagePath+"?prefix="+r.prefix, &usage)
	if usage.Total.Keys != 2 && !usage.Total.Estimate { // during a fault, partitions may be missing, or a follower may lag behind the put or the delete
		r.end(usage.Total.Keys <= 3, "the usage is %+v", usage)
	}
	r.contains(r.cli("watch", r.prefix+"b", "--initial", "--values", "--limit", "1"), r.prefix+"b  2")
	exported := r.cli("export", r.prefix)
	r.equal(2, len(linesOf[api.Key](r, exported)))
	r.contains(r.cli("del", "--prefix", r.prefix), "deleted 2 keys")
	r.execute(exit.NotFound, "", "get", r.at(key)...)
	r.execute(0, exported, "import", r.at("-")...)
	r.equal(value, r.call(200, "GET", r.path("a"), "").body)
}

// cliBackups restores the round's keys and the bank from a backup of all keys.
func (r *round) cliBackups() {
	// Some rounds share a target, so that most backups are increments.
	const roundsOfTarget = 4
	dir := filepath.Join(r.dir, fmt.Sprint("backups-", r.number/roundsOfTarget))
	r.ok(os.RemoveAll(filepath.Join(r.dir, fmt.Sprint("backups-", r.number/roundsOfTarget-1))))
	_, values := r.fill("kept/", 4)
	c := r.dial()
	defer c.Close()
	r.until("the queue exists", func() bool { return c.do("exists", queuePrefix+"pushed") == "1" })
	r.fillTrees(c)
	r.contains(r.cli("backup", dir), "is complete")
	c.expect("del @trees/l @trees/x => 2", "hset @trees/h newer 1 => 1")
	r.cli("restore", dir, "--prefix", r.prefix+"trees/", "--merge")
	c.expect("hlen @trees/h => 1001")
	r.cli("restore", dir, "--prefix", r.prefix+"trees/h", "--overwrite")
	r.requireTrees(c, r.prefix+"trees/")
	r.cli("restore", dir, "--prefix", queuePrefix, "--to-prefix", r.prefix+"queue/")
	r.checkQueue(r.prefix + "queue/")
	r.call(204, "DELETE", r.path("kept/00"), "")
	r.cli("restore", dir, "--prefix", r.prefix+"kept/", "--merge")
	r.equal(values[0], r.call(200, "GET", r.path("kept/00"), "").body)
	r.cli("restore", dir, "--prefix", bankPrefix, "--to-prefix", r.prefix+"bank/")
	var restored api.Keys
	r.get(api.KeysPath+"?values=true&prefix="+r.prefix+"bank/", &restored)
	var balances []string
	for _, k := range restored.Keys {
		balances = append(balances, *k.Value)
	}
	r.balanced(balances)

	r.contains(r.offline("backup verify", dir), "complete")
	r.cli("backup", dir)
	var listed struct{ Backups []struct{ Moment string } }
	r.decode(r.offline("backup list", dir, "-o", "json"), &listed)
	r.true(len(listed.Backups) >= 2, "the target has %v", listed)
	r.contains(r.offline("backup release", dir, listed.Backups[0].Moment), "does not hold")
	r.cli("backup delete", dir, listed.Backups[len(listed.Backups)-1].Moment)
	r.cli("backup prune", dir, "--keep", "1")
}
