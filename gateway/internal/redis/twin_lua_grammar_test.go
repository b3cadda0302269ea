package redis

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// luaGrammar has the forms of random programs. <x> stands for a form of x, and $x for a variable of that type. The first form
// of each rule leads to an end. Most values have the expected type, and some have any.
//
// The grammar avoids the known differences, which docs/redis.md lists. So it has no arithmetic on two literals, which could give
// a constant -0. It calls the functions that can differ in the last bit only with a few numbers. It prints no address.
var luaGrammar = map[string][]string{
	"any": {
		"<leaf>", "<leaf>", "<num>", "<str>", "<bool>", "<tab>", "$a", "$a", "<any> and <any>", "<any> or <any>", "(<any> and <any> or <any>)",
		"(<any>) and $a", "$t.<field>", "$t[ <key> ]", "$t.<field> and $t.<field>", "<call>", "(<call>)", "<dots>", "<fun>", "$o + <num>", "<num> - $o",
		"-$o", "$o % $o", "C($o .. <str>)", "C(<str> .. <str> .. $o)", "$o.<field>", "(T(<any>))", "rawget($t, <key>)", "tonumber(<numeral>)",
	},
	"leaf": {"nil", "true", "false", "<int>", "<text>", "$n", "$s", "$a", "$a", "$k"},
	"int":  {"1", "2", "3", "0", "4", "5", "7", "-1", "-2", "10", "33"},
	"literal": {
		"<int>", "<int>", "0.1", "2.5", "-1.5", "1e3", "0x1F", "255", "1e15", "123456789012", "2147483648", "9007199254740993", "1e100", ".5e-7", "010",
	},
	"num": {
		"$n", "$n", "<literal>", "<literal>", "$n <op> <num>", "<literal> <op> $n", "(<term> <op> <num>)", "(<term> <op> <term> <op> <num>)", "- $n",
		"#$t", "#(<str>)", "$n + $f(<list>)", "$n * (function(...) $n = <num> return 2 end)()", "2 ^ ($n % 9 - $n % 1)", "-$n ^ 2", "(<bool> and <num> or <num>)",
		"math.<rounding>(<num>)", "math.max(<num>, <num>)", "math.min(<num>, <num>, <num>)", "math.fmod(<num>, <num>)", "select('#', <list>)",
		"bit.<bits>(<num>, <num>)", "(tonumber(<numeral>, <base>) or 1)", "(<numeral> + $n)", "table.maxn($t)", "math.ldexp(<num>, <int>)",
		"tonumber(('%.12g'):format(math.<inexact>(<int> / 4)))", "math.pow(<int>, <int>)",
	},
	"term":     {"$n", "#$t", "$n", "math.floor(<num>)"},
	"op":       {"+", "-", "*", "/", "%", "+", "-"},
	"rounding": {"floor", "ceil", "abs", "sqrt", "modf", "frexp", "deg", "rad"},
	"inexact":  {"exp", "log", "log10", "sin", "cos", "tan", "atan", "sinh", "cosh", "tanh", "asin", "acos"},
	"bits":     {"band", "bor", "bxor", "lshift", "rshift", "arshift", "rol", "ror", "bnot", "tobit", "bswap"},
	"base":     {"nil", "10", "16", "2", "36", "8", "1"},
	"numeral":  {"'12'", "' 0x1f '", "'1e2'", "'-3.5'", "'.5'", "'5.'", "'+7'", "'101'", "'1e'", "'0x'", "''", "'1 2'", "'0x.8p1'", "'zz'", "'1e999'", "'inf'"},
	"text": {
		"'a'", "'b'", "''", "'abc'", "'10'", `"hello world"`, `'a\0b'`, `"\65\t\\\"\n"`, "[[x]]", "[==[]]\ny]==]", `'\200\255'`, "'k1=v1, k2=v2'", "'(a(b)c)'",
		"'a string that is longer than thirty-two bytes'",
	},
	"str": {
		"$s", "$s", "<text>", "<text>", "C(<str> .. <str>)", "C(<str> .. <num> .. <str>)", "C($s .. $f(<list>))", "C((<str> .. $n ) .. <text>)",
		"(<str>):sub(<num>, <num>)", "$s:sub(<int>)", "$s:upper()", "string.lower(<str>)", "$s:reverse()", "C($s:rep(<int>))", "tostring(K(<any>))",
		"type(<any>)", "C(<format>)", "C(table.concat($t, <text>))", "string.char(<int>, 65)", "C((<gsub>))", "C(cjson.encode(<any>))", "bit.tohex(<num>, <int>)",
	},
	"bool": {
		"$n <order> <num>", "<num> <order> <num>", "<str> <order> <str>", "(<any>) == (<any>)", "$a ~= <leaf>", "not <leaf>", "not (<any>)",
		"(<bool> and <bool>)", "(<bool> or <bool>)", "$o <order> $o", "$o == $o", "rawequal(<any>, $a)", "$a",
	},
	"order": {"<", "<=", ">", ">=", "==", "~="},
	"field": {"x", "y", "name", "id", "n", "next"},
	"key":   {"<int>", "<int>", "$k", "$k", "<text>", "K(<any>)", "#$t + 1", "K(<num>)"},
	"item":  {"<leaf>", "<any>", "<any>", "<field> = <any>", "[ <key> ] = <any>", "<field> = <call>", "nil", "<item>, <item>; <item>"},
	"tab":   {"{}", "$t", "{<item>}", "{<item>, <item>, <item>}", "{<item>, <list>}", "{<num>, <num>, <num>, <num>}", "{<str>, <str>, <str>,}"},
	"obj":   {"setmetatable({}, M)", "setmetatable({<item>}, M)", "setmetatable({}, {<event>, <event>})"},
	"event": {
		"__index = $t", "__newindex = $t", "__index = <fun>", "__newindex = <fun>", "__call = <fun>", "__add = <fun>", "__sub = <fun>", "__unm = <fun>",
		"__mod = <fun>", "__concat = <fun>", "__eq = <fun>", "__lt = <fun>", "__le = <fun>", "__metatable = <leaf>", "__len = <fun>", "__index = $o",
	},
	"list": {"<leaf>", "<any>", "<any>, <any>", "<any>, <list>", "<call>", "<dots>", "<num>, <str>"},
	"call": {
		"$f()", "$f(<list>)", "$f(<list>)", "$f{<item>}", "$f<text>", "$o(<list>)", "$t:<field>(<list>)", "pcall($f, <list>)", "pcall(<fun>)",
		"xpcall(<fun>, $f)", "unpack($t)", "unpack($t, <int>, <int>)", "select(<int>, <list>)", "next($t)", "table.remove($t)", "table.remove($t, <int>)",
		"$s:byte(<int>, <int>)", "<search>", "assert(<list>)", "type(getmetatable($o))", "T(<list>)", "redis.call('echo', <num>)", "(<fun>)(<list>)",
	},
	"fun": {"function() F() return <leaf> end", "<function>", "<function>", "$f"},
	"statement": {
		"T(<list>)", "T(<list>)", "<local>", "<local>", "<local>", "$a = <any>", "$a = <any> and $a", "$a = $a or <any>", "$n = <num>", "$s = <str>", "$t = <tab>",
		"$k = K(<any>)", "$f = <fun>", "<target> = <any>", "<target> = <any>", "<target>, <target> = <list>", "<target>, <target>, <target> = <list>",
		"$t[$k], $k = <any>, <int>", "$k, $t[$k] = <int>, <any>", "$t.x, $t = <any>, <tab>", "$t[$k] = (function(...) $k, $t = <int>, <tab> return 1 end)()",
		"$a, $a = $a, $a", "if <any> then\n<block>end", "if <bool> then\n<block>else\n<block>end", "if <bool> then\n<block>elseif <any> then\n<block>end",
		"do\n<block>end", "<loop>", "<loop>", "<loop>", "T(<call>)", "$f(<list>)", "T(pcall(function(...)\n<body>end))", "T(pcall(function(...)\n<body>end))",
		"table.insert($t, (<any>))", "table.insert($t, <int>, (<any>))", "T(pcall(table.sort, $t))", "T(pcall(table.sort, $t, $f))", "rawset($t, <key>, <any>)",
		"function $t.<field>(...) F() return <list> end", "function $t:<field>(p) F() return self, p end", "if <bool> then error(<leaf>, <int> % 4) end",
		"$t[#$t + 1] = function() F() $n = $n + 1 return $n end", "T(table.foreach($t, $f))",
	},
	"target": {"$a", "$a", "$t.<field>", "$t[ <key> ]", "$t[$k]", "$o.<field>", "$t[#$t + 1]"},

	"subject": {"'<letters>'", "'<letters><letters>'", "'<letters><letters><letters>'", "<text>"},
	"letters": {"a", "b", "ab", "aab", " ", "1", "42", "(", ")", "(a)", "-", ".", "]", "^", "%", "A", `\0`, `\n`, `\233`, "<letters><letters>", "<letters><letters>"},
	"pattern": {"'<part>'", "'<part><part>'", "'<part><part><part>'", "'^<part><part>'", "'<part><part>$'", "'^<part>$'", "''"},
	"part": {
		"<class>", "<class>", "<class>*", "<class>+", "<class>-", "<class>?", "<class>*", ".-", "(<part>)", "(<part><part>)", "()", "%b()", "%baa", "%f[<set>]",
		"(<part>)%1", "<part><part>", "<class>+", "<class>?", "<broken>",
	},
	"broken": {"(", ")", "[", "%", "%2", "%0", "%b", "%f", "[^", "*", "$", "^", "]", `\0`},
	"class":  {"a", "b", ".", ".", "%a", "%d", "%s", "%w", "%p", "%l", "%u", "%x", "%c", "%z", "%A", "%S", "%W", "%.", "%%", "%(", " ", "[<set>]", "[^<set>]"},
	"set":    {"a", "a-c", "%d", "%w", "%s", "]", "-", "%]", "^", "0-9", "%a-z", "+--", `\200-\255`, "<set><set>", "<set><set>"},
	"search": {
		"string.find(<subject>, <pattern>)", "string.match(<subject>, <pattern>)", "string.find(<subject>, <pattern>, <int>)", "<gsub>", "<gsub>",
		"string.match(<subject>, <pattern>, <int>)", "string.find(<subject>, <subject>, <int>, true)",
	},
	"gsub":        {"string.gsub(<subject>, <pattern>, <replacement>)", "string.gsub(<subject>, <pattern>, <replacement>, <int>)"},
	"replacement": {"'x'", "'[%0]'", "'%1'", "'%2%1'", "'%%'", "'%'", "'%a'", "''", "1.5", "{a = 1, b = false, ab = {}, 'one'}", "T", "string.upper"},
	"format": {
		"string.format('%<flags><width><verb>', <num>)", "string.format('%<flags><width><verb>|%<width>s', <literal>, <str>)", "('%q %%'):format(<str>)",
		"string.format('%<flags><flags><width><verb>', <literal>)",
	},
	"flags": {"", "", "-", "+", " ", "#", "0", "+0"},
	"width": {"", "", "5", "12", ".0", ".3", "8.2", ".14", "20.17", ".", "100"},
	"verb":  {"d", "i", "u", "o", "x", "X", "e", "E", "f", "g", "G", "s", "c", "d", "f", "g", "y"},
	"json": {
		"1", "-2.5e3", "true", "null", `"a"`, `"\\u00e9\\n\\/"`, `"\\ud83d\\ude00"`, "[]", "{}", "[<json>, <json>]", `{"<field>": <json>, "<field>":<json>}`,
		`{"<field>":<json>,"<field>":1,"<field>":[<json>]}`, " <json> ", "[<json>,<json>,<json>]", "<badJSON>",
	},
	"badJSON": {"", "0x1F", "+1", "-", "01", "1.", ".5", "inf", "nul", "[1,]", "{1:2}", `{"a" 1}`, `"a`, `"\\x"`, `"\\ud83d"`, `"\\u12"`, "1 2", "}", "[1}"},
	"library": {
		"T(pcall(function(...) return <search> end))", "T(pcall(function(...) return <search> end))", "T(pcall(function(...) return <search> end))",
		"T(pcall(function(...) for a, b in string.gmatch(<subject>, <pattern>) do T(a, b) end end))", "T(pcall(function(...) return <format> end))",
		"T(pcall(function(...) return cjson.encode(T(cjson.decode('<json>'))) end))",
		"for i = <int>, <int> do $t[i * <int>] = <leaf> end T(#$t, $t)", "for i = 1, <int> do $t['k' .. i * <int>] = <leaf> end T($t)",
		"do local t = {} for i = 1, <int> * 3 do t[i] = i * <literal> % 7 end T(pcall(table.sort, t, function(a, b) return a % 3 <order> b % 3 end)) T(t) end",
	},
}

// luaTypes has the rule for each type of variable.
var luaTypes = map[byte]string{'a': "<any>", 'n': "<num>", 's': "<str>", 't': "<tab>", 'f': "<fun>", 'o': "<obj>", 'k': "K(<key>)"}

// luaWriter writes one program. The name of a variable begins with its type.
type luaWriter struct {
	*rand.Rand
	out       strings.Builder
	variables []string
	depth     int
	left      int // forms until only the first ones are chosen
	loop      bool
	variadic  bool
}

func randomProgram(seed uint64) string {
	w := &luaWriter{Rand: rand.New(rand.NewPCG(seed, 2)), variadic: true, variables: strings.Fields("a1 a2 n1 n2 s1 t1 t2 f1 o1 o2 k1")}
	w.write("local function m(a, b) F() T(a, b) return <leaf0> end\n" +
		"local M = {__add = m, __sub = m, __mod = m, __unm = m, __concat = m, __eq = m, __lt = m, __call = m, __index = m}\n" +
		"local a1, a2, n1, n2, s1, k1 = <leaf0>, <leaf0>, <literal>, <int>, <text>, <int>\n" +
		"local t1, t2, o1, o2 = {1, 2, 3, x = <leaf0>}, {}, setmetatable({}, M), setmetatable({1}, M)\n" +
		"local function f1(...) F() n2 = n2 + 1 return n2, ... end\n")
	for range 2 + w.IntN(5) {
		w.left = 40
		switch w.IntN(4) {
		case 0:
			w.write("<statement>;\n")
		case 1:
			w.write("<library>;\n")
		default: // an error does not end the program
			w.write("T(pcall(function(...)\n<body>end, <leaf>));\n")
		}
	}
	w.write("return a1, a2, n1, n2, s1, t1, t2, o1, k1\n")
	return w.out.String()
}

func (w *luaWriter) pick(from []string) string { return from[w.IntN(len(from))] }

// write writes a form, and fills in its rules and variables.
func (w *luaWriter) write(form string) {
	for form != "" {
		plain := strings.IndexAny(form, "<$")
		if plain < 0 || plain == len(form)-1 {
			w.out.WriteString(form)
			return
		}
		w.out.WriteString(form[:plain])
		form = form[plain:]
		name, rest, closed := strings.Cut(form[1:], ">")
		switch {
		case form[0] == '<' && closed && w.rule(name):
			form = rest
		case form[0] == '$' && luaTypes[form[1]] != "":
			w.variable(form[1])
			form = form[2:]
		default:
			w.out.WriteByte(form[0])
			form = form[1:]
		}
	}
}

func (w *luaWriter) variable(kind byte) {
	if kind != 'k' && w.IntN(60) == 0 {
		kind = 'a'
	}
	name := w.pick(w.variables)
	for name[0] != kind {
		name = w.pick(w.variables)
	}
	w.out.WriteString(name)
}

// isOpen reports whether a form has a rule or a variable in it.
func isOpen(form string) bool { return len(form) > 2 && strings.ContainsAny(form, "$>") }

// rule writes a form of a rule, and reports whether the rule exists.
func (w *luaWriter) rule(name string) bool {
	w.depth++
	defer func() { w.depth-- }()
	switch forms := luaGrammar[name]; {
	case forms != nil && (w.left <= 0 || w.depth > 14) && slices.ContainsFunc(forms, isOpen):
		w.write(forms[0])
	case forms != nil:
		w.left--
		w.write(w.pick(forms))
	case name == "leaf0":
		w.write(w.pick([]string{"nil", "false", "true", "1", "'s'"}))
	case name == "dots":
		w.write(map[bool]string{true: "...", false: "nil"}[w.variadic])
	case name == "local":
		w.declaration()
	case name == "block":
		w.block()
	case name == "loop":
		w.loopStatement()
	case name == "body":
		w.body(true)
	case name == "function":
		parameters := w.pick([]string{"", "a3", "a1, a4", "...", "a3, ..."})
		w.write("function(" + parameters + ") F()\n")
		w.body(strings.HasSuffix(parameters, "..."), strings.Fields(strings.NewReplacer(",", "", "...", "").Replace(parameters))...)
		w.write("end")
	default:
		return false
	}
	return true
}

// declaration declares variables. Their names repeat, so that they hide others.
func (w *luaWriter) declaration() {
	kind := w.pick(strings.Fields("a a n s t f o k"))
	names := []string{fmt.Sprint(kind, 1+w.IntN(4))}
	switch n := w.IntN(6); {
	case kind == "f" && n < 3:
		w.variables = append(w.variables, names...)
		w.write("local function " + names[0] + "(a3, ...) F()\n")
		w.body(true, "a3")
		w.write("end")
	case n == 0:
		names = []string{"a3", "a2", "a4"}
		w.write("local a3, a2, a4" + w.pick([]string{"", " = <list>", " = <list>"}))
	default:
		w.write("local " + names[0] + " = " + luaTypes[kind[0]])
	}
	w.variables = append(w.variables, names...)
}

func (w *luaWriter) body(variadic bool, parameters ...string) {
	loop, outer := w.loop, w.variadic
	w.loop, w.variadic = false, variadic
	w.block(parameters...)
	w.loop, w.variadic = loop, outer
}

func (w *luaWriter) block(variables ...string) {
	outer := w.variables
	w.variables = append(slices.Clip(outer), variables...)
	for range w.IntN(4) {
		w.write("<statement>;\n")
	}
	switch n := w.IntN(8); {
	case n == 0 && w.loop:
		w.write("break\n")
	case n < 4 && !w.loop || n == 1:
		w.write("return <list>\n")
	}
	w.variables = outer
}

func (w *luaWriter) loopStatement() {
	form := strings.Split(w.pick([]string{
		"while <bool> do||end", "repeat||until <bool>", "repeat local a3 = <any>|a3|until a3", "for n3 = <int>, <int> do|n3|end",
		"for n1 = <num>, <num>, <num> do|n1|end", "for k3, a3 in pairs($t) do|k3 a3|end", "for n3, a4 in ipairs(<tab>) do|n3 a4|end",
		"for a3, a4 in G($f), <list> do|a3 a4|end",
	}), "|")
	outer := w.loop
	w.write(form[0] + " F();\n")
	w.loop = true
	w.block(strings.Fields(form[1])...)
	w.loop = outer
	w.write(form[2])
}
