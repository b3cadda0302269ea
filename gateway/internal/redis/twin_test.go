package redis

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// startRedis returns a connection to a new redis-server 7.0. Other versions print scores and errors differently.
func startRedis(t *testing.T) *peer { return dial(t, "unix", redisSocket(t)) }

// redisSocket starts a redis-server, and returns the path of its socket.
func redisSocket(t *testing.T) string {
	t.Helper()
	version, err := exec.Command("redis-server", "--version").Output()
	if err != nil || !strings.Contains(string(version), " v=7.0.") {
		require.NotEqual(t, "required", os.Getenv("KRING_TEST_REDIS"), "no redis-server 7.0: %s %v", version, err)
		t.Skip("needs redis-server 7.0")
	}
	dir, err := os.MkdirTemp("", "redis") // the path of t.TempDir can be too long for a socket
	require.NoError(t, err)
	socket := filepath.Join(dir, "socket")
	// Large sorted sets keep the sign of -0, and small ones lose it. Kring keeps it.
	server := exec.Command("redis-server", "--port", "0", "--unixsocket", socket, "--save", "", "--dir", dir, "--zset-max-listpack-entries", "0",
		"--hz", "500") // so that short timeouts end soon
	server.Env = append(os.Environ(), "LC_ALL=C") // scripts compare strings by the locale
	require.NoError(t, server.Start())
	t.Cleanup(func() {
		require.NoError(t, server.Process.Kill())
		require.ErrorContains(t, server.Wait(), "killed")
		require.NoError(t, os.RemoveAll(dir))
	})
	await.Until(t, "redis-server to listen", func() bool {
		conn, err := net.Dial("unix", socket)
		return err == nil && conn.Close() == nil
	})
	return socket
}

// forms are the commands that the generator fills in. S, H, E, Z and L are keys that usually have one type, and K is any
// key. v is a value, m a member, n a small integer, f a float, r a bound of scores, x a bound of names, and t a long TTL.
// P is a HyperLogLog, X a stream, g a group, i an ID, and j a bound of IDs. b is the offset of a bit, and w the type of a field.
// A word in brackets is optional, and a|b is a choice.
var forms = strings.Split(`get S;set S v [nx|xx] [get] [keepttl];set S v ex|px t [nx|xx];set K v exat 4000000000;setnx S v;setex S t v;psetex S t v;
getset S v;getdel S;getex S [persist];getex S ex|px t;mget K K K;mset S v S v;msetnx S v S v;append S v;strlen S;getrange S n n;substr S n n;
setrange S n v;incr S;decr S;incrby S n;decrby S n;incrbyfloat S f;del K [K];unlink K;exists K K;touch K K;type K;rename K K;renamenx K K;
expire K t|0|-1 [nx|xx];pexpire K t;expireat K 4000000000|4000000001|1 [nx|xx];pexpireat K 4000000000500;persist K;ttl K;pttl K;expiretime K;
pexpiretime K;hset H m v [m] [v];hmset H m v m v;hsetnx H m v;hget H m;hmget H m m;hdel H m [m];hlen H;hstrlen H m;hexists H m;hkeys H;hvals H;
hgetall H;hincrby H m n;hincrbyfloat H m f;hrandfield H 0|1000 [withvalues];hscan H 0 count 1000 match *|a*|[a-c];sadd E m m [m];srem E m [m];scard E;
sismember E m;smismember E m m;smembers E;spop E 0|1000|-1;srandmember E 0|1000;smove E E m;sscan E 0 count 1000 match *|?|[^a];sinter E E;sunion E E;
sdiff E E [E];sinterstore K E E;sunionstore K E E;sdiffstore K E E;sintercard 1|2 E E [limit] [n];zadd Z [nx|xx] [gt|lt] [ch] [incr] f m;
zadd Z f m f m f m;zadd Z f m f m;zincrby Z f m;zrem Z m [m];zcard Z;zscore Z m;zmscore Z m m;zrank Z m;zrevrank Z m;zpopmin Z [n];zpopmax Z [n];
zrandmember Z 0|1000;zscan Z 0 count 1000;zrange Z n n [rev] [withscores];zrange Z r r byscore [rev] [withscores];zrange Z r r byscore limit n n [rev];
zrevrange Z n n [withscores];zrangebyscore Z r r [withscores];zrevrangebyscore Z r r limit n n;zcount Z r r;zremrangebyrank Z n n;
zremrangebyscore Z r r;zadd lex 0 m 0 m;zrangebylex lex x x;zrevrangebylex lex x x limit n n;zrange lex x x bylex [rev];zlexcount lex x x;
zremrangebylex lex x x;lpush L m [m];rpush L m m [m];rpush L m m m;lpushx L m;rpushx L m;lpop L [n];rpop L [n];llen L;lrange L n n;lindex L n;
lset L n m;linsert L before|after m m;ltrim L n n;lrem L n m;lpos L m;lpos L m rank n count n;lpos L m maxlen n;rpoplpush L L;
lmove L L left|right left|right;select 0|1|0|16;dbsize;keys *|s*|?1;ping [v];echo v;watch K;unwatch;
lmpop 1|2 L L left|right;lmpop 2 L L left count n;zmpop 2 Z Z min|max [count] [n];blpop L L 0.001;brpop L 0.001|-1|x;brpoplpush L L 0.001;
blmove L L left|right left|right 0.001;blmpop 0.001 2 L L right count n;bzpopmin Z Z 0.001;bzpopmax Z 0.001;bzmpop 0.001 1 Z min|max count n;
zunion 2 Z Z|E [withscores];zunion 2 Z Z weights f f [withscores];zinter 2 Z|E Z aggregate min|max|sum withscores;zdiff 1|2 Z Z|E [withscores];
zunionstore Z 3 Z Z E weights f f n;zinterstore K 2 Z Z weights f f aggregate min|max|sum;zdiffstore Z 2 Z Z;zintercard 2 Z Z|E [limit] [n];
zrangestore Z Z n n [rev];zrangestore Z Z r r byscore limit n n [rev];setbit S b 0|1|1|2;getbit S b;bitcount S;bitcount S n n [bit|byte];
bitpos S 0|1 [n] [n];bitpos S 0|1 n n bit;bitop and|or|xor S S S;bitop not S S;bitfield S get w b;bitfield_ro S get w b;
bitfield S overflow wrap|sat|fail set|incrby w b v set|incrby w b n;memory usage absent;
xadd X i m v;xadd X i m v m v;xadd X i m v;xadd X [nomkstream] maxlen n i m v;xadd X minid i i m v;xlen X;xrange X j j;xrevrange X j j count n;
xdel X i [i];xtrim X maxlen|minid [=] n;xsetid X i;xsetid X i entriesadded n maxdeletedid i;xread count n streams X X i|$ i;
xread block 1 streams X i|$;xgroup create X g i|$|0|0 [mkstream];xgroup create X g 0 mkstream;xgroup setid X g i|$ entriesread n;
xgroup destroy X g;xgroup createconsumer|delconsumer X g m;xreadgroup group g m count n [noack] streams X >;xreadgroup group g m streams X >|i;
xreadgroup group g m count 1 streams X X > >;xack X g i [i];xpending X g;xpending X g j j 10 [m];xpending X g idle 0|100000000 - + n;
xclaim X g m 0|100000000 i i [force] [justid];xclaim X g m 0 i retrycount n lastid i;xautoclaim X g m 0 j count n [justid];
xinfo stream X [full];xinfo groups X;xinfo consumers X g;pfadd P [m] [m] [v];pfcount P [P];pfmerge P [P] [P]`, ";")

var fillers = map[string][]string{
	"S": {"s1", "s2"}, "H": {"h1", "h2"}, "E": {"e1", "e2"}, "Z": {"z1", "z2"}, "L": {"l1", "l2"}, "P": {"p1", "p2"},
	"K": {"s1", "s2", "h1", "h2", "e1", "e2", "z1", "z2", "l1", "l2", "x1"}, "X": {"x1", "x2"}, "g": {"g1", "g1", "g2"},
	"i": {"0", "1", "2", "2-1", "2-*", "3", "4-1", "5", "6-*", "7", "8", "9-*", "9-*", "9-*", "9-1", "9-2", "9-3", "x"},
	"j": {"-", "+", "-", "+", "2", "(2", "5", "9-1", "(9-0"}, "b": {"0", "1", "7", "9", "30", "#2", "-1"}, "w": {"u1", "u8", "i8", "i5", "u63", "i64", "u64"},
	"v": {"", "a", "12", "-3", "1.5", "9223372036854775807", "two words", "\x00\r\n\xff"}, "m": {"a", "b", "c", "ab", "d", ""},
	"n": {"0", "1", "2", "3", "-1", "-2", "-3", "7", "-7", "1", "0", "x"}, "t": {"100000000", "200000000"},
	"f": {"0", "1", "2", "-1.5", "0.1", "1e3", "3.0e-2", "inf", "-inf", "nan", "x", "0x10"},
	"r": {"-inf", "+inf", "-inf", "+inf", "0", "(0", "1", "(2", "1e3", "x"}, "x": {"-", "+", "-", "+", "[a", "(a", "[c", "(d", "a"},
}

// generate returns a command. wide, from 0 to 4, says how often it uses many and long members.
func generate(random *rand.Rand, wide int) (args []string) {
	pick := func(from []string) string { return from[random.IntN(len(from))] }
	for i, word := range strings.Fields(pick(forms)) {
		if optional := strings.HasPrefix(word, "[") && strings.HasSuffix(word, "]"); optional && random.IntN(2) == 0 {
			continue
		} else if optional {
			word = word[1 : len(word)-1]
		}
		word = pick(strings.Split(word, "|"))
		if len(word) == 1 && strings.ContainsAny(word, "SHEZLX") && random.IntN(20) == 0 {
			word = "K"
		}
		switch {
		case word == "m" && random.IntN(4) < wide:
			word = strings.Repeat("m", random.IntN(3)*random.IntN(50)) + strconv.Itoa(random.IntN(40))
		case i > 0 && fillers[word] != nil:
			word = pick(fillers[word])
		}
		args = append(args, word)
	}
	if wide > 0 && random.IntN(8) == 0 { // so that the collections grow
		form := strings.Fields(pick([]string{"hset H # v", "sadd E #", "zadd Z f #", "rpush L #", "zadd lex 0 #"}))
		args = []string{form[0], pick(append(fillers[form[1]], form[1])[:max(len(fillers[form[1]]), 1)])}
		for range 30 {
			for _, word := range form[2:] {
				args = append(args, strings.NewReplacer("#", "m"+strconv.Itoa(random.IntN(200)), "f", strconv.Itoa(random.IntN(9)-2)).Replace(word))
			}
		}
	}
	if random.IntN(100) == 0 && len(args) > 2 && !strings.Contains(args[0], "rand") && args[0] != "spop" {
		args = args[:len(args)-1]
	}
	return args
}

// normal removes what Redis does not promise: the order of sets and hashes, and exact times.
func normal(args []string, r reply) reply {
	switch name := args[0]; {
	case strings.HasSuffix(name, "ttl") || strings.HasSuffix(name, "expiretime"):
		if r.kind == ':' && r.text[0] != '-' {
			r.text = "positive"
		}
	case name == "xinfo" || name == "xpending":
		r = withoutTimes(r, name == "xpending" && len(args) > 3)
	case name == "hgetall", name == "hrandfield" && len(args) == 4 && len(r.items) > 0 && r.items[0].items == nil:
		r.items = sortedItems(r.items, 2)
	case slices.Contains([]string{"smembers", "sinter", "sunion", "sdiff", "spop", "srandmember", "zrandmember", "hrandfield", "keys", "hkeys", "hvals"}, name):
		r.items = sortedItems(r.items, 1)
	case name == "sscan" && r.items != nil:
		r.items[1].items = sortedItems(r.items[1].items, 1)
	case (name == "zscan" || name == "hscan") && r.items != nil:
		r.items[1].items = sortedItems(r.items[1].items, 2)
	}
	return r
}

// withoutTimes hides the times of streams, and the size of Redis's radix tree.
func withoutTimes(r reply, pending bool) reply {
	for i := range r.items {
		item := &r.items[i]
		n, err := strconv.ParseInt(item.text, 10, 64)
		switch {
		case pending:
			item.items[2].text = "hidden"
		case i > 0 && (r.items[i-1].text == "idle" || strings.HasPrefix(r.items[i-1].text, "radix")), item.kind == ':' && err == nil && n > 1e12:
			item.text = "hidden"
		default:
			*item = withoutTimes(*item, false)
		}
	}
	return r
}

func sortedItems(items []reply, width int) []reply {
	if len(items) == 0 {
		return items
	}
	return slices.Concat(slices.SortedFunc(slices.Chunk(items, width), func(a, b []reply) int {
		return strings.Compare(fmt.Sprint(a), fmt.Sprint(b))
	})...)
}

// TestRandomCommands sends the same pipelines and transactions to Kring and to redis-server. Two of three seeds have tiny pages.
func TestRandomCommands(t *testing.T) {
	slowtest.Mark(t)
	theirs, seen, differences := startRedis(t), map[string]bool{}, 0
	frontends := []*testFrontend{open(t, newMemory()), open(t, newMemory(), smallPages)}
	for seed := range seeded.Each(t, 0, 3) {
		d := frontends[min(seed%3, 1)]
		ours, wide := d.dial(), int(seed%3)
		theirs.extend()
		random := rand.New(rand.NewPCG(seed, 1))
		for _, p := range []*peer{theirs, ours} {
			p.expect("reset => +RESET", "flushall => +OK", fmt.Sprintf("hello %d => …", 2+seed%2))
		}
		for round := range 1000 {
			inMulti := random.IntN(4) == 0
			var commands [][]string
			for range 1 + random.IntN(8) {
				if args := generate(random, wide); !inMulti || !slices.Contains([]string{"keys", "dbsize", "watch"}, args[0]) {
					commands, seen[args[0]] = append(commands, args), true
				}
			}
			sent := commands
			if inMulti {
				// A pipeline drops a write that it undoes, and Redis counts it for WATCH. So nothing stays watched.
				sent = slices.Concat([][]string{{"unwatch"}, {"multi"}}, commands, [][]string{{"exec"}})
			}
			sent = append(slices.Clip(sent), []string{"keys", "*"})
			var answers [2][]string
			for side, p := range []*peer{theirs, ours} {
				p.send(sent...)
				for _, args := range sent {
					r := normal(args, p.read())
					for i := 0; args[0] == "exec" && i < len(r.items); i++ {
						r.items[i] = normal(commands[i], r.items[i])
					}
					answers[side] = append(answers[side], fmt.Sprintf("%q => %q", args, r))
				}
			}
			for i := range sent {
				if answers[0][i] != answers[1][i] {
					differences++
					require.Less(t, differences, 30)
					t.Errorf("seed %d, round %d: %q\nRedis: %s\nKring: %s", seed, round, sent, answers[0][i], answers[1][i])
					theirs.expect("flushall => +OK")
					ours.expect("flushall => +OK")
					break
				}
			}
		}
		ours.expect("flushall => +OK")
		await.Until(t, "all pages to be deleted", func() bool { return d.store.ofTrees() == 0 })
	}
	require.Positive(t, testutil.ToFloat64(frontends[1].metrics.sweptPages))
	for _, spec := range command.All() {
		require.True(t, seen[spec.Name], "no form has %s", spec.Name)
	}
}

// TestScriptsAsInRedis runs each line of testdata/scripts.lua in Kring and in redis-server.
func TestScriptsAsInRedis(t *testing.T) {
	text, err := os.ReadFile("testdata/scripts.lua")
	require.NoError(t, err)
	theirs, ours := startRedis(t), open(t, newMemory()).dial()
	for _, protocol := range []string{"2", "3"} {
		for line := range strings.Lines(string(text)) {
			var answers []string
			for _, p := range []*peer{theirs, ours} {
				p.expect("flushall => +OK", "hello "+protocol+" => …")
				answers = append(answers, p.do("eval", strings.TrimSpace(line), "1", "key", "010", "3"))
			}
			if answers[0] != answers[1] {
				t.Errorf("%sRedis: %q\nKring: %q", line, answers[0], answers[1])
			}
		}
	}
}
