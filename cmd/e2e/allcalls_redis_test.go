package e2e

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"
	"time"
)

// redisConn is a connection to Redis's port. It shows each answer as a text.
type redisConn struct {
	net.Conn
	round *round
	in    *bufio.Reader
}

func (r *round) dial() *redisConn {
	i := r.gateway()
	secure := i == len(r.redis)-1 && r.redisTLS != ""
	conn, err := dialGateway(r.ctx, map[bool]string{false: r.redis[i], true: r.redisTLS}[secure], secure)
	r.ok(err)
	return &redisConn{Conn: conn, round: r, in: bufio.NewReader(conn)}
}

func (c *redisConn) send(args ...string) {
	c.round.use(strings.ToUpper(args[0]))
	c.round.recording.note(func() { c.round.recording.redis[c] = append(c.round.recording.redis[c], args) })
	c.round.ok(c.SetDeadline(time.Now().Add(callWithin)))
	_, err := io.WriteString(c, encodeCommand(args...))
	c.round.ok(err)
}

var excusableInRedis = regexp.MustCompile(`^-(UNAVAILABLE|UNCERTAIN|OOM) `)

func (c *redisConn) read() string {
	line, err := c.in.ReadString('\n')
	c.round.ok(err)
	if excusableInRedis.MatchString(line) {
		c.round.end(true, "%s", line)
	}
	switch kind, text := line[0], strings.TrimSpace(line[1:]); {
	case kind == '-':
		return "-" + text
	case kind != '$' && kind != '*':
		return text
	case text == "-1":
		return "nil"
	case kind == '$':
		bulk := make([]byte, c.round.integer(text)+2)
		_, err := io.ReadFull(c.in, bulk)
		c.round.ok(err)
		return string(bulk[:len(bulk)-2])
	default:
		items := make([]string, c.round.integer(text))
		for i := range items {
			items[i] = c.read()
		}
		return "[" + strings.Join(items, " ") + "]"
	}
}

func (c *redisConn) do(args ...string) string {
	c.send(args...)
	return c.read()
}

// expect sends lines of the form "command => answer" as one pipeline. @ stands for the round's prefix, and … for any text.
func (c *redisConn) expect(lines ...string) {
	for _, line := range lines {
		command, _, _ := strings.Cut(strings.ReplaceAll(line, "@", c.round.prefix), " => ")
		c.send(strings.Fields(command)...)
	}
	for _, line := range lines {
		_, want, _ := strings.Cut(strings.ReplaceAll(line, "@", c.round.prefix), " => ")
		got := c.read()
		matches := got == want || regexp.MustCompile(`(?s)^`+strings.ReplaceAll(regexp.QuoteMeta(want), "…", ".*")+`$`).MatchString(got)
		c.round.true(matches && strings.HasPrefix(got, "-ERR") == strings.HasPrefix(want, "-ERR"), "%.200s: got %.300s", line, got)
	}
}

// redisScript has a group of commands on each line. They follow from each other.
const redisScript = `
ping => PONG; echo a => a; time => [… …]; client setname me => OK; client getname => me; config get databases => [databases 16]
info server => …redis_version…; hello 2 => […proto 2…]; wait 0 0 => …; auth x => …; reset => RESET
set @s 1 => OK; setnx @s 2 => 0; get @s => 1; incr @s => 2; decr @s => 1; incrby @s 5 => 6; decrby @s 2 => 4; incrbyfloat @s 0.5 => 4.5
append @s x => 4; strlen @s => 4; getrange @s 0 1 => 4.; substr @s 2 3 => 5x; setrange @s 0 9 => 4; getset @s v => 9.5x; getdel @s => v
setex @s 900 a => OK; psetex @s 900000 b => OK; getex @s persist => b; ttl @s => -1; pttl @s => -1; expire @s 900 => 1; pexpire @s 900000 => 1
expireat @s 4000000000 => 1; pexpireat @s 4000000001000 => 1; expiretime @s => 400000000…; pexpiretime @s => 400000000…; persist @s => 1
mset @a 1 @b 2 => OK; msetnx @b 3 @c 4 => 0; mget @a @b @c => [1 2 nil]; exists @a @b @c => 2; touch @a => 1; type @a => string
rename @a @c => OK; renamenx @c @b => 0; del @b => 1; unlink @c @s => 2
hset @h a 1 b 2 => 2; hmset @h c 3 => OK; hsetnx @h a 9 => 0; hget @h a => 1; hmget @h a x => [1 nil]; hdel @h b c => 2; hlen @h => 1
hstrlen @h a => 1; hexists @h a => 1; hincrby @h a 2 => 3; hincrbyfloat @h a 0.5 => 3.5; hkeys @h => [a]; hvals @h => [3.5]
hgetall @h => [a 3.5]; hrandfield @h => a; hscan @h 0 => [0 [a 3.5]]; get @h => -WRONGTYPE…
sadd @e a b => 2; sadd @f b => 1; scard @e => 2; sismember @e a => 1; smismember @e a x => [1 0]; sinter @e @f => [b]; sdiff @e @f => [a]
sintercard 2 @e @f => 1; sinterstore @g @e @f => 1; sunionstore @g @e @f => 2; sdiffstore @g @e @f => 1; sunion @g @none => [a]
smembers @g => [a]; srandmember @g => a; sscan @g 0 => [0 [a]]; smove @g @f a => 1; srem @f b => 1; spop @f => a
zadd @z 1 a 2 b 3 c 4 d 5 e 6 f => 6; zincrby @z 1 f => 7; zcard @z => 6; zscore @z a => 1; zmscore @z a x => [1 nil]; zrank @z b => 1
zrevrank @z b => 4; zrange @z 0 1 => [a b]; zrevrange @z 0 0 => [f]; zrangebyscore @z 2 3 => [b c]; zrevrangebyscore @z 3 2 => [c b]
zcount @z 1 3 => 3; zpopmin @z => [a 1]; zpopmax @z => [f 7]; zremrangebyrank @z 0 0 => 1; zremrangebyscore @z 3 3 => 1; zrem @z d => 1
zrandmember @z => e; zscan @z 0 => [0 [e 5]]; zadd @x 0 a 0 b => 2; zrangebylex @x - + => [a b]; zrevrangebylex @x + - => [b a]
zlexcount @x - + => 2; zremrangebylex @x - [a => 1
rpush @l b c => 2; lpush @l a => 3; lpushx @m a => 0; rpushx @l d => 4; llen @l => 4; lindex @l 1 => b; lset @l 1 B => OK; lpos @l c => 2
linsert @l before c x => 5; lrem @l 1 x => 1; ltrim @l 0 3 => OK; rpoplpush @l @m => d; lmove @l @m left right => a; lrange @m 0 -1 => [d a]
lpop @l => B; rpop @l => c
rpush @l a b c d e f g => 7; blpop @l 0 => [@l a]; brpop @l 0 => [@l g]; brpoplpush @l @m 0 => f; blmove @l @m left left 0 => b
lmpop 1 @l left => [@l [c]]; blmpop 0 1 @l right count 2 => [@l [e d]]; blpop @l 0.01 => nil
zadd @y 1 a 2 b 3 c 4 d 5 e => 5; bzpopmin @y 0 => [@y a 1]; bzpopmax @y 0 => [@y e 5]; zunion 2 @y @z => [b c d e]; zinter 2 @y @z => []
zdiff 2 @y @z => [b c d]; zunionstore @u 2 @y @z => 4; zinterstore @u 2 @y @u => 3; zdiffstore @u 2 @u @z => 3; zintercard 2 @u @y => 3
zrangestore @u @y 0 1 => 2; zmpop 1 @u min => [@u [[b 2]]]; bzmpop 0 1 @u max => [@u [[c 3]]]
setbit @t 7 1 => 0; getbit @t 7 => 1; bitcount @t => 1; bitpos @t 1 => 7; bitop not @v @t => 1; bitfield @t incrby u8 0 2 => [3]
bitfield_ro @v get u8 0 => [254]; memory usage @t => …; client list => …cmd=client…
pfadd @p a b => 1; pfadd @p a => 0; pfadd @q b c => 1; pfcount @p => 2; pfcount @p @q => 3; pfmerge @p @q => OK; pfcount @p => 3
xadd @r 1-1 f a => 1-1; xadd @r 2-1 f b => 2-1; xadd @r 3-1 f c => 3-1; xlen @r => 3; xrange @r - 1 => [[1-1 [f a]]]; xtrim @r maxlen 2 => 1
xrevrange @r + 3 => [[3-1 [f c]]]; xread count 1 streams @r 2-1 => [[@r [[3-1 [f c]]]]]; xgroup create @r g 0 => OK; xsetid @r 4-1 => OK
xreadgroup group g c count 1 streams @r > => [[@r [[2-1 [f b]]]]]; xclaim @r g d 0 2-1 justid => [2-1]; xpending @r g => [1 2-1 2-1 [[d 1]]]
xautoclaim @r g c 0 0 justid => [0-0 [2-1] []]; xack @r g 2-1 => 1; xdel @r 2-1 => 1; xinfo stream @r => [length 1 …]
watch @w => OK; set @w 1 => OK; multi => OK; incr @w => QUEUED; exec => nil; unwatch => OK; multi => OK; incr @w => QUEUED; discard => OK
multi => OK; incr @w => QUEUED; hset @h z 1 => QUEUED; exec => [2 1]; keys @[wh] => [@h @w]
eval return(redis.call('incr',KEYS[1])) 1 @w => 3; eval_ro return(redis.call('get',KEYS[1])) 1 @w => 3; command count => …`

func (r *round) redisCommands() {
	c := r.dial()
	defer c.Close()
	for group := range strings.Lines(strings.TrimSpace(redisScript)) {
		lines := strings.Split(strings.TrimSpace(group), "; ")
		if r.number%2 == 0 {
			c.expect(lines...)
			continue
		}
		for _, line := range lines {
			c.expect(line)
		}
	}
	value := r.value("large")
	r.equal("OK", c.do("set", r.prefix+"large", value))
	r.equal(value, r.call(200, "GET", r.path("large"), "").body)
	sha, other := c.do("script", "load", fmt.Sprint("return ", r.number%8)), r.dial()
	defer other.Close()
	other.expect(fmt.Sprintf("evalsha %s 0 => %d", sha, r.number%8), fmt.Sprintf("evalsha_ro %s 0 => %d", sha, r.number%8), "quit => OK")
}

func (r *round) redisDatabases() {
	c := r.dial()
	defer c.Close()
	// A write of a round that a fault has ended may arrive late. So the next rounds use other databases.
	c.expect(fmt.Sprintf("select %d => OK", 1+r.number%15), "flushdb => OK", "mset a 1 b 2 c 3 d 4 e 5 => OK", "dbsize => 5", "keys * => [a b c d e]")
	var keys []string
	for cursor := "0"; ; {
		page := strings.Fields(strings.NewReplacer("[", " ", "]", " ").Replace(c.do("scan", cursor, "count", "2")))
		r.integer(page[0])
		cursor, keys = page[0], append(keys, page[1:]...)
		if cursor == "0" {
			break
		}
	}
	r.equal([]string{"a", "b", "c", "d", "e"}, keys)
	c.expect("flushdb => OK", "dbsize => 0")
}

func (r *round) redisMessages() {
	listener, speaker := r.dial(), r.dial()
	defer listener.Close()
	defer speaker.Close()
	listener.expect("subscribe @one => [subscribe @one 1]", "psubscribe @t* => [psubscribe @t* 2]")
	value := r.value("message")
	speaker.expect("publish @one "+value+" => …", "multi => OK", "set @k 2 => QUEUED", "publish @two 2 => QUEUED", "exec => [OK …]", "pubsub numpat => …")
	r.equal("[message "+r.prefix+"one "+value+"]", listener.read())
	r.equal(strings.ReplaceAll("[pmessage @t* @two 2]", "@", r.prefix), listener.read())
	listener.expect("unsubscribe => [unsubscribe @one 1]", "punsubscribe => [punsubscribe @t* 0]", "get @k => 2")
	r.redisNotifications()
}

func (r *round) redisNotifications() {
	listener, writer := r.dial(), r.dial()
	defer listener.Close()
	defer writer.Close()
	pattern := "__keyspace@0__:" + r.prefix + "*"
	writer.expect("config set notify-keyspace-events KEA => OK")
	listener.expect("config get notify-keyspace-events => [notify-keyspace-events AKE]")
	r.equal("[psubscribe "+pattern+" 1]", listener.do("psubscribe", pattern))
	next := func(event string) {
		r.equal(fmt.Sprintf("[pmessage %s __keyspace@0__:%sn %s]", pattern, r.prefix, event), listener.read())
	}
	r.call(201, "PUT", r.path("n"), "v")
	next("set")
	writer.expect("del @n => 1")
	next("del")
	writer.expect("set @n v px 1 => OK")
	next("set")
	next("expired")
	writer.expect("info stats => …expired_keys:…")
}

func (r *round) redisNames() []string {
	c := r.dial()
	defer c.Close()
	names := strings.Fields(strings.ToUpper(strings.Trim(c.do("command", "list"), "[]")))
	r.true(len(names) > 100, "COMMAND LIST has %v", names)
	return names
}
