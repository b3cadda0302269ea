package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/kringdb/kring/proto/kverr"
)

// Transactor is a Store that can read and write several keys at once.
type Transactor interface {
	// GetAll returns the values of all keys at one moment. The value of an absent key is empty.
	GetAll(ctx context.Context, keys []string) ([]Answer, error)
	// PutAll makes all writes or none. It fails with PreconditionFailed if a key has another version than expected.
	PutAll(ctx context.Context, writes []Write) error
}

// Write is one write of PutAll.
type Write struct {
	Key, Value string
	IfVersion  uint64 // 0: only if the key is absent
	CheckOnly  bool   // only the condition applies; the key stays as it is
}

// transfers moves amounts between accounts. Every read of all accounts must find the same total, because each transfer
// changes two of them at once.
type transfers struct {
	*shared
	transactor Transactor
	count      int // of clients
	prefix     string
	keys       []string
	same       *findings
	opened     atomic.Bool // a read has found the accounts
}

const (
	accounts     = 8
	firstBalance = 100
)

// newTransfers returns transfers between accounts that share a hash tag.
func newTransfers(s *shared, t Transactor) *transfers {
	return newAccounts(s, t, s.config.Transfers, "{"+s.config.Prefix+"bank}", "accounts have the same total in every read")
}

// newBank returns transfers between accounts without a hash tag, which are in different partitions.
func newBank(s *shared, t Transactor) *transfers {
	return newAccounts(s, t, s.config.Bank, s.config.Prefix+"bank/", "accounts without a hash tag have the same total in every read")
}

func newAccounts(s *shared, t Transactor, clients int, prefix, check string) *transfers {
	w := &transfers{shared: s, transactor: t, count: clients, prefix: prefix, same: newFindings(check, "reads")}
	for i := range accounts {
		w.keys = append(w.keys, prefix+strconv.Itoa(i))
	}
	return w
}

func (w *transfers) clients() []client {
	all := make([]client, w.count)
	for i := range all {
		all[i] = &transferClient{w: w, random: rand.New(rand.NewPCG(uint64(i), 3))}
	}
	return all
}

type transferClient struct {
	w      *transfers
	random *rand.Rand
}

// step reads all accounts and moves an amount from one to another. The first step opens the accounts.
func (c *transferClient) step(ctx context.Context) {
	w := c.w
	found, balances, err := w.read(ctx)
	if err != nil || len(balances) == 0 {
		return
	}
	from, to := c.random.IntN(accounts), c.random.IntN(accounts-1)
	if to >= from {
		to++
	}
	amount := c.random.IntN(10)
	call := w.clock.Now()
	err = w.transactor.PutAll(ctx, []Write{
		{Key: w.keys[from], Value: strconv.Itoa(balances[from] - amount), IfVersion: found[from].Version},
		{Key: w.keys[to], Value: strconv.Itoa(balances[to] + amount), IfVersion: found[to].Version},
	})
	w.tally.count(kindTransfer, err, call)
	if store, ok := w.transactor.(currentReporter); ok && err == nil && amount%4 == 0 {
		w.checkCurrent(ctx, store, found)
	}
}

// read returns all accounts and checks their total. It returns no balances if it has just opened the accounts.
func (w *transfers) read(ctx context.Context) (found []Answer, balances []int, err error) {
	opened, call := w.opened.Load(), w.clock.Now()
	found, err = w.transactor.GetAll(ctx, w.keys)
	w.tally.count(kindGet, err, call)
	if err != nil {
		return nil, nil, err
	}
	if !opened && !slices.ContainsFunc(found, func(a Answer) bool { return a.Version != 0 }) {
		return nil, nil, w.open(ctx)
	}
	w.opened.Store(true)
	w.same.checked(1)
	if balances, err = balancesOf(found); err != nil {
		w.same.violation("the read at %v: %v", ms(call), err)
	}
	return found, balances, err
}

// balancesOf returns the balances of all accounts. It returns an error if their total is wrong.
func balancesOf(found []Answer) (balances []int, err error) {
	total := 0
	for i := range found {
		balance, err := strconv.Atoi(string(found[i].Value))
		if err != nil {
			return nil, fmt.Errorf("account %d is absent or has no number: %.40q", i, found[i].Value)
		}
		total += balance
		balances = append(balances, balance)
	}
	if total != accounts*firstBalance {
		return nil, fmt.Errorf("the accounts hold %v: %d in total instead of %d", balances, total, accounts*firstBalance)
	}
	return balances, nil
}

func (w *transfers) open(ctx context.Context) error {
	writes := make([]Write, accounts)
	for i, key := range w.keys {
		writes[i] = Write{Key: key, Value: strconv.Itoa(firstBalance)}
	}
	call := w.clock.Now()
	err := w.transactor.PutAll(ctx, writes)
	w.tally.count(kindTransfer, err, call)
	return err
}

// audit reads all accounts once more.
func (w *transfers) audit(ctx context.Context) {
	_, _, err := w.read(ctx)
	for attempts := 0; err != nil && kverr.Retryable(kverr.CodeOf(err)) && attempts < readBackAttempts && pause(ctx, readBackPause); attempts++ {
		_, _, err = w.read(ctx)
	}
	if err != nil {
		w.same.violation("the accounts cannot be read: %v", err)
	}
}

func (w *transfers) verdicts() []Verdict { return []Verdict{w.same.result()} }
