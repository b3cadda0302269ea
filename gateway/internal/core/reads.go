package core

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/kringdb/kring/internal/admission"
)

// Reads shares the memory in which reads of several keys collect their values. No client that receives slowly can hold
// this memory, and no holder waits for other memory. So a request may wait for it whatever else it holds.
type Reads struct {
	budget *Budget
	pages  *Budget // places of large pages

	mu    sync.Mutex
	unfit map[admission.Caller]int // the pages in progress that have found no memory; no zeros
}

// largePages is how many large pages a gateway collects at a time. A node reads no more, so further ones would only make
// each other late.
const largePages = 10

func newReads(limit int64) *Reads {
	return &Reads{
		budget: newBudget(limit, "bytes for reads of several keys"), pages: newBudget(largePages, "large pages of listings"),
		unfit: map[admission.Caller]int{},
	}
}

// freeRead is how many bytes of a read are not counted. A connection has memory for them.
const freeRead = 32 << 10

// Run calls read, and counts its bytes as they arrive, for the caller of ctx. If they do not fit, the context of read
// ends. Run then waits for the most bytes that read can need, and calls it again.
func (r *Reads) Run(ctx context.Context, most int, read func(context.Context) error) error {
	if fits, err := r.try(ctx, nil, read); fits {
		return err
	}
	return r.reserved(ctx, most, read)
}

// RunPage is Run for a page of a listing. One that turns out to be large also needs a place. RunPage calls again after
// each try that it has ended.
func (r *Reads) RunPage(ctx context.Context, most int, again func(), read func(context.Context) error) error {
	caller := admission.CallerOf(ctx)
	var place admission.Ticket
	defer place.Leave()
	hasPlace := sync.OnceValue(func() bool { return r.pages.Resize(&place, caller, 1, false) })
	fits, err := r.try(ctx, func(sum int) bool { return sum < admission.CostlyListing || hasPlace() }, read)
	if fits {
		return err
	}
	again()
	if place.Cost() == 0 {
		if place, err = r.pages.Enter(ctx, admission.Request{Caller: caller, Cost: 1, Steady: true}); err != nil {
			return err
		}
		if r.countUnfit(caller, 0) > 0 { // another try would probably be in vain
			return r.reserved(ctx, most, read)
		}
		if fits, err := r.try(ctx, nil, read); fits {
			return err
		}
		again()
	}
	r.countUnfit(caller, 1)
	defer r.countUnfit(caller, -1)
	return r.reserved(ctx, most, read)
}

func (r *Reads) countUnfit(caller admission.Caller, more int) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	count := r.unfit[caller] + more
	if count == 0 {
		delete(r.unfit, caller)
	} else {
		r.unfit[caller] = count
	}
	return count
}

// largest is the most that one read counts for, so that it leaves room for other clients. Its own limits bound the rest.
func (r *Reads) largest() int { return max(int(r.budget.Limit())*3/4, 1) }

// try calls read without any wait. allows may refuse the sum of its bytes, and may be nil.
func (r *Reads) try(ctx context.Context, allows func(sum int) bool, read func(context.Context) error) (bool, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	held := &Holding{Budget: r.budget, Caller: admission.CallerOf(ctx)}
	defer held.Close()
	counted := func(bytes int) int { return min(max(bytes-freeRead, 0), r.largest()) }
	var arrived atomic.Int64
	var refused atomic.Bool
	err := read(admission.WithMeter(ctx, func(bytes int) bool {
		sum := int(arrived.Add(int64(bytes)))
		more, allowed := counted(sum)-counted(sum-bytes), allows == nil || allows(sum)
		if !allowed || more > 0 && !held.Try(more) {
			refused.Store(true)
			cancel()
		}
		return !refused.Load()
	}))
	return err == nil || !refused.Load(), err
}

func (r *Reads) reserved(ctx context.Context, most int, read func(context.Context) error) error {
	request := admission.Request{Caller: admission.CallerOf(ctx), Cost: min(most, r.largest()), Steady: true}
	ticket, err := r.budget.Enter(ctx, request)
	if err != nil {
		return err
	}
	defer ticket.Leave()
	return read(ctx)
}
