package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/kringdb/kring/internal/backoff"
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

// transferWorkload moves amounts between accounts. Every read of all accounts must find the same total, because each
// transfer changes two of them at once.
type transferWorkload struct {
	*workloadEnv
	transactor        Transactor
	clientCount       int
	prefix            string
	keys              []string
	totalBalanceCheck *checkRecorder
	accountsExist     atomic.Bool // a read has found the accounts
}

const (
	accountCount   = 8
	initialBalance = 100
)

// newSinglePartitionTransfers returns transfers between accounts that share a hash tag.
func newSinglePartitionTransfers(s *workloadEnv, t Transactor) *transferWorkload {
	return newTransferWorkload(s, t, s.config.Transfers, "{"+s.config.Prefix+"bank}", "accounts have the same total in every read")
}

// newCrossPartitionTransfers returns transfers between accounts without a hash tag, which are in different partitions.
func newCrossPartitionTransfers(s *workloadEnv, t Transactor) *transferWorkload {
	return newTransferWorkload(s, t, s.config.Bank, s.config.Prefix+"bank/", "accounts without a hash tag have the same total in every read")
}

func newTransferWorkload(s *workloadEnv, t Transactor, clients int, prefix, check string) *transferWorkload {
	w := &transferWorkload{workloadEnv: s, transactor: t, clientCount: clients, prefix: prefix, totalBalanceCheck: newCheckRecorder(check, "reads")}
	for i := range accountCount {
		w.keys = append(w.keys, prefix+strconv.Itoa(i))
	}
	return w
}

func (w *transferWorkload) clients() []client {
	all := make([]client, w.clientCount)
	for i := range all {
		all[i] = &transferClient{workload: w, random: rand.New(rand.NewPCG(uint64(i), 3))}
	}
	return all
}

type transferClient struct {
	workload *transferWorkload
	random   *rand.Rand
}

// step reads all accounts and moves an amount from one to another. The first step opens the accounts.
func (c *transferClient) step(ctx context.Context) {
	w := c.workload
	found, balances, err := w.readAccounts(ctx)
	if err != nil || len(balances) == 0 {
		return
	}
	from, to := c.random.IntN(accountCount), c.random.IntN(accountCount-1)
	if to >= from {
		to++
	}
	amount := c.random.IntN(10)
	call := w.clock.Now()
	err = w.transactor.PutAll(ctx, []Write{
		{Key: w.keys[from], Value: strconv.Itoa(balances[from] - amount), IfVersion: found[from].Version},
		{Key: w.keys[to], Value: strconv.Itoa(balances[to] + amount), IfVersion: found[to].Version},
	})
	w.opCounter.record(kindTransfer, err, call)
	if store, ok := w.transactor.(conflictReporter); ok && err == nil && amount%4 == 0 {
		w.checkConflictValues(ctx, store, found)
	}
}

// readAccounts returns all accounts and checks their total. It returns no balances if it has just opened the accounts.
func (w *transferWorkload) readAccounts(ctx context.Context) (found []Answer, balances []int, err error) {
	opened, call := w.accountsExist.Load(), w.clock.Now()
	found, err = w.transactor.GetAll(ctx, w.keys)
	w.opCounter.record(kindGet, err, call)
	if err != nil {
		return nil, nil, err
	}
	if !opened && !slices.ContainsFunc(found, func(a Answer) bool { return a.Version != 0 }) {
		return nil, nil, w.createAccounts(ctx)
	}
	w.accountsExist.Store(true)
	w.totalBalanceCheck.addChecked(1)
	if balances, err = balancesOf(found); err != nil {
		w.totalBalanceCheck.addViolation("the read at %v: %v", roundToMillis(call), err)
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
	if total != accountCount*initialBalance {
		return nil, fmt.Errorf("the accounts hold %v: %d in total instead of %d", balances, total, accountCount*initialBalance)
	}
	return balances, nil
}

func (w *transferWorkload) createAccounts(ctx context.Context) error {
	writes := make([]Write, accountCount)
	for i, key := range w.keys {
		writes[i] = Write{Key: key, Value: strconv.Itoa(initialBalance)}
	}
	call := w.clock.Now()
	err := w.transactor.PutAll(ctx, writes)
	w.opCounter.record(kindTransfer, err, call)
	return err
}

// audit reads all accounts once more.
func (w *transferWorkload) audit(ctx context.Context) {
	_, _, err := w.readAccounts(ctx)
	for attempts := 0; err != nil && kverr.Retryable(kverr.CodeOf(err)) && attempts < readBackAttempts &&
		backoff.Sleep(ctx, readBackRetryDelay); attempts++ {
		_, _, err = w.readAccounts(ctx)
	}
	if err != nil {
		w.totalBalanceCheck.addViolation("the accounts cannot be read: %v", err)
	}
}

func (w *transferWorkload) verdicts() []Verdict { return []Verdict{w.totalBalanceCheck.result()} }
