package txn

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// rig is three partitions, each on a node of its own, without replication. They are named A, B and C. A key belongs to the
// partition of its first letter. The rig writes down everything that happens. Package replica tests the same rules with
// replication and random faults.
type rig struct {
	t          *testing.T
	now        Time
	partitions []*rigPartition
	messages   []*Message
	answers    map[string]Result // keyed by the name of the request
	text       *strings.Builder
}

// rigPartition is the Host and the Log of one partition.
type rigPartition struct {
	*rig
	id        ring.PartitionID
	epoch     ring.Epoch
	machine   *Machine
	table     *Table
	log       []*entry.Entry
	applied   uint64
	values    map[string]entry.State
	slots     map[uint32]*entry.Entry
	leased    []func() // wait until the whole log is applied
	stalled   bool     // applies nothing
	cut       bool     // sends and receives nothing
	short     bool
	handsOver bool
}

const rigStart = Time(time.Hour)

func newRig(t *testing.T) *rig {
	r := &rig{t: t, now: rigStart, text: new(strings.Builder), answers: make(map[string]Result)}
	for id := range ring.PartitionID(3) {
		p := &rigPartition{rig: r, id: id, values: make(map[string]entry.State), slots: make(map[uint32]*entry.Entry)}
		r.partitions = append(r.partitions, p)
		p.machine = New(p)
		p.open()
	}
	return r
}

func nameOf(id ring.PartitionID) string { return string(rune('A' + id)) }

func runName(id entry.RunID) string {
	return fmt.Sprintf("%s%d.%d", nameOf(id.Home), id.Epoch, id.Number)
}

// of returns the partition with this name, or that of a key.
func (r *rig) of(name string) *rigPartition { return r.partitions[strings.ToUpper(name)[0]-'A'] }

func (p *rigPartition) say(format string, args ...any) {
	fmt.Fprintf(p.text, "  %4d ms  %s %s\n", time.Duration(p.now-rigStart).Milliseconds(), nameOf(p.id), fmt.Sprintf(format, args...))
}

func (p *rigPartition) open() {
	var pending []*entry.Entry
	for _, slot := range slices.Sorted(maps.Keys(p.slots)) {
		pending = append(pending, p.slots[slot])
	}
	p.epoch++
	p.table = p.machine.Open(p.id, p.epoch, p, pending)
}

// do carries out commands, and lets everything happen that follows from each. README.md lists them.
func (r *rig) do(commands ...string) {
	for _, command := range commands {
		words := strings.Fields(command)
		switch words[0] {
		case "wait":
			d, err := time.ParseDuration(words[1])
			require.NoError(r.t, err)
			r.pass(d)
		case "stall", "resume":
			r.of(words[1]).stalled = words[0] == "stall"
		case "cut", "mend":
			r.of(words[1]).cut = words[0] == "cut"
		case "failover": // the new primary has only the applied entries
			p := r.of(words[1])
			p.table.Close()
			p.log, p.leased, p.stalled = p.log[:p.applied], nil, false
			p.open()
		case "get":
			r.of(words[1]).submit(&Waiter{Request: words[1], Token: command, Keys: [][]byte{[]byte(words[1])}})
		default:
			r.send(requestOf(strings.TrimSuffix(words[0], ":"), words[1:]))
		}
		r.settle()
	}
}

func (r *rig) pass(d time.Duration) {
	for end := r.now.add(d); r.now < end; {
		r.now = min(end, r.now.add(10*time.Millisecond))
		for _, p := range r.partitions {
			p.machine.Tick()
		}
		r.settle()
	}
}

// requestOf parses operations, sorted by partition after the first one: a=1 puts, a@2 needs version 2, and a alone gets.
func requestOf(name string, ops []string) *Request {
	request := &Request{Token: name, Attempt: 1}
	for _, op := range ops {
		id := ring.PartitionID(op[0] - 'a')
		if n := len(request.Shares); n == 0 || request.Shares[n-1].Partition != id {
			request.Shares = append(request.Shares, Share{Partition: id})
		}
		s := &request.Shares[len(request.Shares)-1]
		if key, value, ok := strings.Cut(op, "="); ok {
			copy(request.ID[:], name)
			s.Writes, s.TTLs = append(s.Writes, entry.Entry{Op: entry.OpPut, Key: []byte(key), Value: []byte(value)}), append(s.TTLs, 0)
		} else if key, version, ok := strings.Cut(op, "@"); ok {
			n, _ := strconv.ParseUint(version, 10, 64) // anything else is a version that no key has
			s.Checks = append(s.Checks, entry.Check{Key: []byte(key), Condition: &entry.Condition{IfVersions: []uint64{n}}})
		} else {
			s.Checks = append(s.Checks, entry.Check{Key: []byte(op), WithValue: true})
		}
	}
	return request
}

func (r *rig) send(request *Request) {
	request.Deadline = cmp.Or(request.Deadline, r.now.add(5*time.Second))
	home := &request.Shares[0]
	r.partitions[home.Partition].submit(&Waiter{Request: request, Token: request.Token, Access: Write, Keys: home.Keys()})
}

func (p *rigPartition) submit(w *Waiter) {
	w.Deadline = cmp.Or(w.Deadline, p.now.add(5*time.Second))
	if !p.table.Wait(w) {
		p.Serve(w.Request)
	} else if _, answered := p.answers[w.Token.(string)]; !answered {
		p.say("queues %s", w.Token)
	}
}

// settle delivers messages and applies entries until nothing is left.
func (r *rig) settle() {
	for busy := true; busy; {
		busy = len(r.messages) > 0
		for len(r.messages) > 0 {
			m := r.messages[0]
			r.messages = r.messages[1:]
			r.partitions[m.To].table.Receive(m)
		}
		for _, p := range r.partitions {
			busy = p.apply() || busy
		}
	}
}

func (p *rigPartition) apply() bool {
	if p.stalled || p.applied == uint64(len(p.log)) {
		return false
	}
	batch := p.log[p.applied:]
	p.say("applies up to %d", len(p.log))
	for _, e := range batch {
		for _, part := range e.Parts {
			p.values[string(part.Key)] = entry.State{Exists: true, Version: e.Seq, Value: part.Value}
		}
		for _, slot := range e.Emptied() {
			delete(p.slots, slot)
		}
		if kept := e.Pending(); kept != nil {
			require.Nil(p.t, p.slots[kept.Run.Slot], "the slot is in use")
			p.slots[kept.Run.Slot] = kept
		}
		p.applied++
		if e.Run != nil {
			p.table.Applied(e)
		}
	}
	leased := p.leased
	p.leased = nil
	for _, f := range leased {
		f()
	}
	p.table.Continue()
	return true
}

func (p *rigPartition) Now() Time             { return p.now }
func (p *rigPartition) Millis() uint64        { return uint64(p.now) / 1e6 }
func (p *rigPartition) TickAt(Time)           {}
func (p *rigPartition) Serving() bool         { return !p.handsOver }
func (p *rigPartition) Short() bool           { return p.short }
func (p *rigPartition) Applied() uint64       { return p.applied }
func (p *rigPartition) Refusal(*Share) Result { return Result{} }

func (p *rigPartition) Writes(s *Share) ([]entry.Entry, error) { return slices.Clone(s.Writes), nil }

var outcomeNames = [...]string{"ok", "condition failed", "conflict", "busy", "unavailable", "disk full", "too large", "not primary", "unknown"}

func (p *rigPartition) Send(m *Message) {
	require.NoError(p.t, m.Validate(3))
	text := fmt.Sprintf("→ %s %v %s", nameOf(m.To), m.Kind, runName(m.Run))
	if m.Kind == Vote {
		text += ": " + outcomeNames[m.Outcome]
	}
	if m.Seq != 0 {
		text += fmt.Sprintf(", entry %d", m.Seq)
	}
	if p.cut || p.partitions[m.To].cut {
		p.say("%s (lost)", text)
		return
	}
	p.say("%s", text)
	p.messages = append(p.messages, m)
}

func (p *rigPartition) after(seq uint64, do func()) {
	if seq > p.applied {
		p.leased = append(p.leased, do)
		return
	}
	do()
}

func (p *rigPartition) SendLeased(m *Message, after uint64) { p.after(after, func() { p.Send(m) }) }

func (p *rigPartition) Judge(s *Share) (r Result) {
	for _, check := range s.Checks {
		state := p.values[string(check.Key)]
		for _, e := range p.log[p.applied:] {
			if change := e.ChangeOf(check.Key); change != nil {
				state, r.Seq = entry.State{Exists: true, Version: e.Seq, Value: change.Value}, max(r.Seq, e.Seq)
			}
		}
		state.Failed = !check.Condition.Holds(state.Version, state.Exists)
		if state.Failed {
			r.Outcome = ConditionFailed
		}
		r.States = append(r.States, state)
	}
	return r
}

func (p *rigPartition) Append(e *entry.Entry) {
	e.Place(uint64(len(p.log))+1, p.epoch, 0)
	require.NoError(p.t, e.Validate())
	p.log = append(p.log, e)
	text := map[entry.Op]string{entry.OpTransaction: "put", entry.OpPrepare: "prepare", entry.OpDecide: "decide", entry.OpResolve: "resolve", entry.OpForget: "forget"}[e.Op]
	if e.Run != nil && e.Op != entry.OpForget {
		text += " " + runName(e.Run.ID)
	}
	for _, part := range e.Parts {
		text += fmt.Sprintf(" %s=%.10s", part.Key, part.Value)
	}
	if e.Run != nil {
		for _, held := range e.Run.Held {
			text += fmt.Sprintf(", lock %s", held.Key)
		}
		for _, slot := range e.Run.Forgotten {
			text += fmt.Sprintf(", remove %s", runName(p.slots[slot].Run.ID))
		}
	}
	p.say("logs %d(%s)", e.Seq, text)
}

func (p *rigPartition) Answer(token any, _ Time, r Result) {
	if token == nil {
		return
	}
	p.after(r.Seq, func() {
		text := outcomeNames[r.Outcome]
		for _, s := range r.States {
			if r.Outcome == OK {
				text += " " + cmp.Or(string(s.Value), "absent")
			}
		}
		if r.Reason != "" {
			text += ": " + r.Reason
		}
		p.answers[token.(string)] = r
		p.say("answers %s: %s", token, text)
	})
}

func (p *rigPartition) Serve(request any) {
	switch r := request.(type) {
	case string:
		p.Answer("get "+r, 0, Result{States: []entry.State{p.values[r]}})
	case func():
		r()
	case *Request:
		switch {
		case len(r.Shares) == 1:
			p.Append(&entry.Entry{Op: entry.OpTransaction, Parts: r.Shares[0].Writes})
			p.Answer(r.Token, 0, Result{Seq: uint64(len(p.log))})
		case r.ID.IsZero() || !p.table.TakeOver(r.ID, r.Attempt, r.Token, r.Deadline):
			p.table.Begin(r)
		}
	}
}

// outcome returns how a request has ended, or "waits".
func (r *rig) outcome(name string) string {
	if result, ok := r.answers[name]; ok {
		return outcomeNames[result.Outcome]
	}
	return "waits"
}

// requireEmpty checks that nothing is left, in memory or in the slots, once the partitions have had time to forget.
func (r *rig) requireEmpty() {
	r.t.Helper()
	r.pass(time.Second)
	for _, p := range r.partitions {
		m, t := p.machine, p.table
		require.Empty(r.t, p.slots)
		require.Empty(r.t, m.activeTables)
		require.Equal(r.t, [7]int{}, [7]int{m.loadingCount, m.loadingBytes, m.waitingCount, m.waitingBytes, m.lockedBytes, m.openDecisions, m.reservedKeys})
		require.Zero(r.t, len(t.lockByKey)+len(t.lockByRun)+len(t.runs)+len(t.runByRequestID)+len(t.runByIdempotencyKey)+len(t.waitersByKey)+len(t.waitingPrepares)+len(t.reservationByKey))
		require.Len(r.t, t.slots.free, int(t.slots.next))
	}
}
