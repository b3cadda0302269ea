package e2e

import (
	"bufio"
	"cmp"
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/e2e/internal/breakage"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/tree"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// The queue has numbered jobs that all its scenes share. A job goes from the list waiting to the list active, and is then done.
// Its keys are in different partitions. At every moment, the two lists have each number after done up to pushed once, in order.
const (
	queuePrefix = "calls/queue/"
	pushJobs    = `if redis.call('llen', KEYS[1]) > 4000 then return 0 end
		for i = 1, ARGV[1] do redis.call('rpush', KEYS[1], redis.call('incr', KEYS[2]) .. ':' .. string.rep('x', 40)) end return 1`
	finishJobs = `for i = 1, 20 do
			local job = redis.call('lpop', KEYS[1])
			if not job then break end
			local due = redis.call('incr', KEYS[2])
			if tonumber(job:match('%d+')) ~= due then return 'job ' .. job .. ' instead of ' .. due end
		end return 'OK'`
)

func (r *round) queueJobs() {
	c := r.dial()
	defer c.Close()
	r.integer(c.do("eval", pushJobs, "2", queuePrefix+"waiting", queuePrefix+"pushed", strconv.Itoa([]int{1500, 3, 20}[min(r.number, 1+r.number%2)])))
	r.checkQueue(queuePrefix)
}

func (r *round) workOnJobs() {
	c := r.dial()
	defer c.Close()
	for range 10 {
		job := c.do("blmove", queuePrefix+"waiting", queuePrefix+"active", "left", "right", "0.1")
		r.true(!strings.HasPrefix(job, "-"), "BLMOVE: %s", job)
	}
	r.equal("OK", c.do("eval", finishJobs, "2", queuePrefix+"active", queuePrefix+"done"))
}

// checkQueue checks the queue, or a copy of it.
func (r *round) checkQueue(prefix string) {
	c := r.dial()
	defer c.Close()
	all := c.do("eval_ro", `return {redis.call('get', KEYS[1]) or 0, redis.call('get', KEYS[2]) or 0, redis.call('lrange', KEYS[3], 0, -1),
		redis.call('lrange', KEYS[4], 0, -1)}`, "4", prefix+"done", prefix+"pushed", prefix+"active", prefix+"waiting")
	words := strings.Fields(strings.NewReplacer("[", " ", "]", " ").Replace(all))
	r.true(len(words) >= 2, "the queue is %s", all)
	r.requireJobs(words[0], words[1], words[2:])
}

func (r *round) requireJobs(done, pushed string, jobs []string) {
	r.equal(r.integer(pushed)-r.integer(done), len(jobs))
	for i, job := range jobs {
		number, _, _ := strings.Cut(job, ":")
		r.equal(r.integer(done)+1+int64(i), r.integer(number))
	}
}

// queueBackups also checks the queue in each backup of a soak.
type queueBackups struct {
	backups *breakage.Backups
	stream  *breakage.ContinuousBackup // takes turns with backups
	calls   *allCalls
	turn    int
}

type restorer interface {
	faults.Backups
	Restore(ctx context.Context, prefix string) (map[string][]*kringv1.BackupRecord, error)
}

// BackUpAndRestore gives the first turn to the stream, so that it takes cuts from the first fault on. A turn lasts until it
// succeeds. So the audit's last call completes one turn of each.
func (b *queueBackups) BackUpAndRestore(ctx context.Context, prefix string) (map[string]string, error) {
	from, scene := []restorer{b.stream, b.backups}[b.turn], []string{"queue/stream", "queue/backups"}[b.turn]
	values, err := from.BackUpAndRestore(ctx, prefix)
	if err != nil {
		return nil, err
	}
	records, err := from.Restore(ctx, queuePrefix)
	if err != nil {
		return nil, err
	}
	b.turn = 1 - b.turn
	b.calls.play(ctx, scene, 0, func(r *round) {
		text := func(name string) string {
			if all := records[queuePrefix+name]; len(all) > 0 {
				return string(all[0].GetValue())
			}
			return ""
		}
		r.requireJobs(cmp.Or(text("done"), "0"), cmp.Or(text("pushed"), "0"),
			append(r.elementsOf(records[queuePrefix+"active"]), r.elementsOf(records[queuePrefix+"waiting"])...))
	})
	return values, nil
}

// restoredPages is a tree.Host with the pages of some parts.
type restoredPages map[uint64]string

func (restoredPages) Charge(int, int) error   { return nil }
func (restoredPages) ReserveMemory(int) error { return nil }

func (p restoredPages) Read(pages []tree.Page) (values []string, _ error) {
	for _, page := range pages {
		_, number, _ := tree.ParseKey(page.Key)
		values = append(values, p[number])
	}
	return values, nil
}

// elementsOf returns the elements of a list from the records that a restore sends for its key.
func (r *round) elementsOf(records []*kringv1.BackupRecord) (elements []string) {
	pages, head := restoredPages{}, ""
	for _, record := range records {
		switch contentType, value := record.GetAttributes().GetContentType(), string(record.GetValue()); {
		case tree.IsHead(contentType):
			head = value
		case tree.IsPart(contentType):
			part, _ := tree.ParsePart(value)
			for _, e := range part.Entries {
				pages[e.Number] = e.Page
			}
			head = part.Head
		default:
			for lines := strings.Fields(value)[1:]; len(lines) > 0; lines = lines[2:] {
				elements = append(elements, lines[1])
			}
		}
	}
	if parsed, isTree := tree.ParseHead(head); isTree {
		pages[0] = string(tree.Anchor{Stamp: parsed.AnchorStamp, Key: "k"}.Encode())
		err := tree.Try(func() {
			list := tree.Open("k", head, pages, tree.PageBytes)
			for item := range list.Between(0, list.Len(), false) {
				elements = append(elements, item.Value)
			}
		})
		r.true(err == nil, "the list in the backup: %v", err)
	}
	return elements
}

// redisWaiters waits at one gateway for the writes of the other.
func (r *round) redisWaiters() {
	waiter, writer := r.dial(), r.dial()
	defer waiter.Close()
	defer writer.Close()
	writer.expect("xgroup create @x g $ mkstream => OK")
	for _, c := range [][3]string{
		{"brpop @none @l 0", "lpush @l a => 1", "[@l a]"},
		{"bzpopmin @z 0", "zadd @z 1 a => 1", "[@z a 1]"},
		{"xreadgroup group g c block 0 streams @x >", "xadd @x 1-1 f v => 1-1", "[[@x [[1-1 [f v]]]]]"},
	} {
		waiter.send(strings.Fields(strings.ReplaceAll(c[0], "@", r.prefix))...)
		writer.expect(c[1])
		r.equal(strings.ReplaceAll(c[2], "@", r.prefix), waiter.read())
	}
}

// fillTrees stores a hash that is a tree and fits one value, a list that does not, and a stream.
func (r *round) fillTrees(c *redisConn) {
	r.equal("1", c.do("eval", `for i = 1, 1000 do redis.call('hset', KEYS[1], 'f' .. i, string.rep('v', 40)) end
		for i = 1, 12 do redis.call('rpush', KEYS[2], i .. string.rep('e', 100000)) end
		for i = 1, 200 do redis.call('xadd', KEYS[3], i .. '-1', 'n', i) end
		return redis.call('expire', KEYS[2], 9000)`, "3", r.prefix+"trees/h", r.prefix+"trees/l", r.prefix+"trees/x"))
}

// requireTrees checks what fillTrees has stored, below a prefix.
func (r *round) requireTrees(c *redisConn, prefix string) {
	c.expect("hlen "+prefix+"h => 1000", "hget "+prefix+"h f777 => vvvv…", "llen "+prefix+"l => 12", "lindex "+prefix+"l 6 => 7eeee…",
		"xrevrange "+prefix+"x 150 - count 1 => [[150-1 [n 150]]]", "ttl "+prefix+"h => -1")
	r.true(r.integer(c.do("ttl", prefix+"l")) > 0, "the list has lost its TTL")
}

// redisTrees uses large collections through REST and the command line.
func (r *round) redisTrees() {
	c := r.dial()
	defer c.Close()
	r.fillTrees(c)
	hash := r.call(200, "GET", r.path("trees/h"), "")
	r.equal("application/vnd.kring.hash", hash.header.Get("Content-Type"))
	r.true(strings.HasPrefix(hash.body, "*2000\r\n$2\r\nf1\r\n$40\r\n"), "the hash is %.40q", hash.body)
	r.contains(r.call(http.StatusRequestEntityTooLarge, "GET", r.path("trees/l"), "").body, "kring export")
	elements := func(query string) string {
		return strings.Join(strings.Fields(r.call(200, "GET", api.ElementsPath+"?limit=1&key="+r.prefix+"trees/"+query, "").body), "")
	}
	r.contains(elements("x&from=149"), `"total":200,"elements":[{"texts":[{"text":"150-1"},{"text":"n"},{"text":"150"}]}]`)
	r.contains(elements("l&from=6"), `"total":12,"elements":[{"texts":[{"text":"7eeee`)

	watch := r.open("GET", api.WatchKeysPath+"?values=true&initial=true&key="+r.prefix+"trees/h", "", "Accept", ndjson)
	defer watch.Body.Close()
	r.equal(http.StatusOK, watch.StatusCode)
	got, _ := r.changes(bufio.NewReader(watch.Body), 1, api.ChangeSynced)
	r.equal([]string{r.prefix + "trees/h=" + hash.body}, got)

	exported := r.cli("export", r.prefix)
	r.contains(r.cli("del", "--prefix", r.prefix), "deleted 3 keys")
	r.execute(0, exported, "import", r.at("-", "--prefix", r.prefix)...)
	r.requireTrees(c, r.prefix+r.prefix+"trees/")

	cursor, fields := "0", 0
	c.expect("hset @@trees/h last 1 => 1")
	for calls := 0; calls == 0 || cursor != "0"; calls++ {
		page := strings.Fields(strings.NewReplacer("[", " ", "]", " ").Replace(c.do("hscan", r.prefix+r.prefix+"trees/h", cursor, "count", "400")))
		r.integer(page[0])
		cursor, fields = page[0], fields+len(page)/2
	}
	r.equal(1001, fields)
}
