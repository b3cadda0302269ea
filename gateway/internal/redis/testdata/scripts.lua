return {1.9, -1.9, 'a', false, true, {ok = 'fine'}, {err = 'NO way'}, {double = 1.5}, {map = {a = 1}}, {set = {a = true}}, nil, 7}
return {tostring(0.1 + 0.2), tostring(1e15), 1700000000123 .. '', 1e100 .. '', 2^53 .. '', tostring(-0.5), tostring(1/0), 10 / 2 .. ''}
return {tonumber('1e3'), tonumber(' 0x1f '), tonumber('010'), tonumber('z', 36), tonumber('ff', 16), tostring(tonumber('1 2')), tostring(tonumber(''))}
return {ARGV[1] + 1, 010, -ARGV[1], math.floor(ARGV[1]), math.max(ARGV[1], 9), 7 % -3, -7 % 3, 2 ^ 10, math.fmod(-7, 3), tostring(math.huge)}
local sum = 0 for i = 1, ARGV[2] do sum = sum + i end return sum
local t, u = {1, 2}, {} t[1], t[2], u.x = t[2], t[1] local a, b a, b = 1, 2, 3 return {t[1], t[2], tostring(u.x), a, b}
local i, t = 1, {} i, t[i] = i + 1, 20 return {i, t[1]}
local function two() return 1, 2 end local t = {} t.a = two() t.b, t.c = two() return {t.a, t.b, t.c, 'x' .. two(), {two()}, {two(), two()}}
local o = {n = 1} function o:add(k) self.n = self.n + k return self end function o.get() return o.n end return o:add(2):add(3).get()
local function fib(n) if n < 2 then return n end return fib(n - 1) + fib(n - 2) end return fib(15)
local n = 0 local function inc() n = n + 1 end pcall(error, 'x') inc() pcall(function() inc() error('y') end) inc() return n
local function count(...) return select('#', ...), ... .. '!' end return {count('a', nil, 3)}
return {pcall(error, {code = 1})}
return {pcall(error)}
return {pcall(function() error('boom') end)}
return {pcall(function() error('boom', 0) end)}
return {xpcall(function() error('boom', 0) end, function(e) return e .. '!' end)}
return {pcall(redis.call, 'incr', KEYS[1], 'extra')}
error('boom')
error({err = 'MY own'})
redis.call('set', KEYS[1], 'a') return redis.call('incr', KEYS[1])
redis.call('set', KEYS[1], 0.1) redis.call('append', KEYS[1], 1700000000123456) return redis.call('get', KEYS[1])
redis.call('zadd', KEYS[1], 1.5, 'a') return {redis.call('zrange', KEYS[1], 0, -1, 'withscores'), redis.call('zscore', KEYS[1], 'a')}
redis.setresp(3) redis.call('zadd', KEYS[1], 1.5, 'a') return {redis.call('zrange', KEYS[1], 0, -1, 'withscores'), true, false}
redis.setresp(3) redis.call('hset', KEYS[1], 'f', 1) return {redis.call('hgetall', KEYS[1]), redis.call('get', 'none') == nil}
redis.call('select', 2) redis.call('set', KEYS[1], 1) redis.call('select', 0) return redis.call('exists', KEYS[1])
return {redis.error_reply('no'), redis.error_reply('MY own'), redis.status_reply('fine'), redis.sha1hex('a'), redis.replicate_commands()}
local log = {} local t = setmetatable({}, {__newindex = function(t, k, v) rawset(t, k, v * 2) end, __index = function() return 0 end}) t.a = 1 t.a = t.a + t.b + 1 return t.a
local t = setmetatable({}, {__concat = function(a, b) return 'joined' end, __tostring = function() return 'T' end}) return {'a' .. 1 .. t, tostring(t)}
return 'a' .. {}
return 'a' + 1
local t = {} t[nil] = 1
local t = {[5000000] = 'far', [3] = 'near'} t[1700000000] = 'time' return {t[5000000], t[3], t[1700000000]}
local t = {3, 1, 2} table.insert(t, 4) table.insert(t, 1, 0) table.sort(t) return {table.remove(t), table.remove(t, 1), table.concat(t, ','), #t}
local t = {'b', 'c', 'a'} table.sort(t, function(a, b) return a > b end) return {table.concat(t, '', 2, 3), table.maxn({[7] = 1}), unpack(t, 2)}
local t = {1, 2, 3} t[3] = nil table.insert(t, 9) return {table.remove({}) == nil, t, table.concat({1.5, 2, 1e15}, ' ')}
return {('héllo'):upper(), ('ABC'):lower(), ('abc'):reverse(), ('ab'):rep(3), ('x'):rep(-1), ('hello'):sub(2, -2), ('hello'):sub(-100, 100), #('é'), string.len(12.5)}
return {string.char(104, 105), ('hello'):byte(-1), ('hello'):byte(1, 3)}
return string.format('%d %5d %-5d| %05d %x %X %o %c %%', 3.9, 42, 42, -42, 255, 255, 8, 65)
return string.format('%f %.2f %8.3f %e %g %g %.0f %.17g', 1.5, 2.675, -1, 12345.678, 1e20, 0.1, 2.5, 0.1)
return string.format('%s %5s %-5s| %.2s %s %q', 1.5, 'é', 'a', 'abc', 'x', 'a"b\n\0')
return string.format('%y', 1)
return {string.find('hello world', 'o w')}
return {string.find('a.b', '.', 1, true), string.find('abc', 'b', -1) == nil, string.find('abc', '', 10)}
return {string.find('key:12:x', '(%a+):(%d+)()')}
return {string.match('  pad  ', '^%s*(.-)%s*$'), string.match('f(a(b)c)d', '%b()'), string.match('THE (quick) fox', '%f[%a]%a+', 5), string.match('abab', '(ab)%1')}
return {string.match('a-z]', '[a%-]+'), string.match('x]y', '[]x]+'), string.match('abc123', '[^%d]+'), string.match('a1', '%D%w?%w?'), string.match('a$b', 'a$b'), string.match('a,b', '%p')}
local out = {} for k, v in string.gmatch('a=1, b=2', '(%w+)=(%w+)') do out[#out + 1] = k .. v end for w in ('ab'):gmatch('x*') do out[#out + 1] = w end return out
return {string.gsub('hello world', '(%w+) (%w+)', '%2 %1 %0 %%')}
return {string.gsub('abc', '%w*', '-'), string.gsub('abc', '', '-'), string.gsub('aaa', '^a', 'b'), string.gsub('aaa', 'a', 'b', 2)}
return {string.gsub('$a $b $c', '%$(%w)', {a = 1, b = false}), string.gsub('abc', '.', function(c) if c ~= 'b' then return c:byte() end end)}
return string.match('a', '[a')
return string.match('a', '(a')
return {cjson.encode({1, 2.5, 'a/b\n\1é', true, cjson.null, {}, {k = {1}}}), cjson.encode({[1] = 1, [3] = 3}), cjson.encode(1700000000123456), cjson.encode({[0] = 1})}
local t = cjson.decode(' {"a": [1, -2e2, null, true], "s": "\\u00e9\\ud83d\\ude00\\n\\"", "o": {}} ') return {t.a[2], t.a[3] == cjson.null, #t.a, t.s, type(t.o)}
return cjson.decode('[1,]')
return cjson.decode('{"a": 1} x')
return cjson.encode({[100] = 1})
local t = {} t[1] = t return cjson.encode(t)
return {bit.band(0xff, 0x0f, 7), bit.bnot(0), bit.lshift(1, 31), bit.rshift(-1, 28), bit.arshift(-256, 4), bit.rol(1, 33), bit.ror(1, 1), bit.bswap(1), bit.tobit(2^32 + 5), bit.tohex(255), bit.tohex(255, -4)}
leak = 1
return undefined
string.rep = nil
rawset(_G, 'x', 1)
getmetatable('').__index = nil
return (
redis.set_repl(redis.REPL_ALL) return {redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA, redis.REPL_ALL}
local function open(key) return redis.call('exists', key) == 1 end local ok = true ok = open(KEYS[1]) and ok return tostring(ok)
local job, name = {}, 'previous' name = job.owner and job.owner.name return tostring(name)
local t, x = {a = 7}, 1 x = (t.a or t.b) and x return x
return {'a', 'b', total = tonumber('5')}
local tostring = function(v) return '<' .. tostring(v) .. '>' end return tostring(1)
local n = 0 for _ in ipairs({1, 2}) do if false then local unused end n = n + 1 end return n
return cjson.encode({id = 1, name = 'a', tags = {}, created_at = 2, ['a key that has more than thirty-two bytes in it'] = 3, [1.5] = 4})
local a = 1 local function f() a = 10 return 1 end return a + f()
local function f(...) return arg.n, arg[2] end return {f('a', 'b', nil)}
math.randomseed(5) return {math.random(100), math.random(5, 9), tostring(math.random())}
return {math.floor(math.log10(1000)), redis.call('echo', 10 ^ 308), redis.call('echo', 1.1 ^ 10), redis.call('echo', math.exp(1)), redis.call('echo', math.log(10))}
return {tostring(0 / 0), tostring(-(0 / 0)), tostring(math.sqrt(-1)), tostring(math.fmod(1, 0)), tostring(1 % 0), tostring(math.acos(2))}
local n = 0 local function f() n = n + 1 return 1 + f() end return {pcall(f), n > 10000}
local function loop(n) if n == 0 then return 'done' end return loop(n - 1) end return loop(100000)
local n = 0 local function f() n = n + 1 pcall(f) end pcall(f) return n
return {string.find(('a'):rep(500), ('a?'):rep(500))}
return {xpcall(function() error('a') end, function() error('b') end)}
return {select('#', unpack({}, 1, 7997)), pcall(unpack, {}, 1, 7998)}
return {redis.sha1hex({}), pcall(redis.setresp, 4)}
return cmsgpack.pack(1, -1, 127, 128, 255, 256, 65536, 2^32, -32, -33, -128, -129, -32769, -2^31 - 1, 0.5, 0.1, 1/0, 2^63, -2^63, true, false, nil)
return cmsgpack.pack('', string.rep('a', 31), string.rep('a', 32), string.rep('a', 256), {}, {1, 2}, {a = 1, b = {2}}, {[2] = 1}, {1, nil, 3}, tostring)
local t = {} t[1] = t return cmsgpack.pack(t)
local t = {} for i = 1, 70000 do t[i] = i % 300 end return redis.sha1hex(cmsgpack.pack(t)) .. #cmsgpack.unpack(cmsgpack.pack(t))
return cjson.encode({cmsgpack.unpack(cmsgpack.pack(-5, 300, -300, 2^40, -2^40, 1.5, 0.1, 'text', {a = {1, {b = false}}, c = 2, d = 3}, string.rep('x', 300)))})
local p = cmsgpack.pack('a', 'b', 'c') return {{cmsgpack.unpack_one(p)}, {cmsgpack.unpack_one(p, 4)}, {cmsgpack.unpack_limit(p, 2, 2)}, {cmsgpack.unpack_limit(p, 0)}}
return {select(2, pcall(cmsgpack.unpack, '\147\1')), select(2, pcall(cmsgpack.unpack, '\196\1a')), select(2, pcall(cmsgpack.unpack_one, 'a', 5)), (select(2, pcall(cmsgpack.unpack, '\129\192\1')))}
return struct.pack('>bBhH<i3I8lxfd!4bic3sc0', -1, 255, -2, 65535, -3, 2^53, -4, 1.5, 0.1, 1, 2, 'abcd', 'text', 'rest')
return cjson.encode({struct.unpack('>bH<i3!4Idsbc0', struct.pack('>bH<i3!4Idsbc0', -1, 65535, -3, 2^32 - 1, 0.1, 'text', 4, 'rest'))})
return {struct.size('b!8dhi'), struct.size('<c10xx'), {struct.unpack('B', 'abc', 3)}, (pcall(struct.unpack, 'i', 'ab')), (pcall(struct.size, 's')), (pcall(struct.pack, 'z'))}
redis.call('mset', 'a1', 1, 'a2', 2, 'b', 3) redis.call('del', 'a2') return {redis.call('keys', 'a*'), redis.call('scan', 0, 'match', 'b*')}
redis.call('xadd', KEYS[1], '1-1', 'a', 1) return redis.call('xread', 'streams', KEYS[1], 0)
redis.call('xadd', KEYS[1], '1-1', 'a', 1) redis.setresp(3) return redis.call('xread', 'streams', KEYS[1], 0)
