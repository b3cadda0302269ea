package faults

import (
	"context"
	"fmt"
	"time"
)

// Backups takes and restores backups of the cluster. It is optional.
type Backups interface {
	// BackUpAndRestore takes a backup of all keys. Then it restores the keys with the prefix from that backup, and returns
	// their values by key. It changes no key of the cluster.
	BackUpAndRestore(ctx context.Context, prefix string) (map[string]string, error)
}

// backupPause is the shortest time between two backups.
const backupPause = time.Second

// bankBackups takes one backup after the other, and checks the bank's total in each. A fault may make a backup fail.
type bankBackups struct {
	bank    *transfers
	backups Backups
	same    *findings

	next      time.Duration // when the next backup may begin
	failures  int
	lastError error
}

func newBankBackups(bank *transfers, backups Backups) *bankBackups {
	return &bankBackups{
		bank: bank, backups: backups,
		same: newFindings("accounts have the same total in every restored backup", "backups"),
	}
}

func (w *bankBackups) clients() []client { return []client{w} }

// step takes a backup if one is due. Backups run at most half of the time, so that large ones leave room for the load.
func (w *bankBackups) step(ctx context.Context) {
	began := w.bank.clock.Now()
	if began < w.next || !w.bank.opened.Load() {
		return
	}
	if err := w.check(ctx); err != nil {
		w.failures, w.lastError = w.failures+1, err
	}
	now := w.bank.clock.Now()
	w.next = now + max(backupPause, now-began)
}

func (w *bankBackups) check(ctx context.Context) error {
	values, err := w.backups.BackUpAndRestore(ctx, w.bank.prefix)
	if err != nil {
		return err
	}
	w.same.checked(1)
	found := make([]Answer, len(w.bank.keys))
	for i, key := range w.bank.keys {
		found[i].Value = []byte(values[key])
	}
	if _, err := balancesOf(found); err != nil {
		w.same.violation("the backup that ended at %v: %v", ms(w.bank.clock.Now()), err)
	}
	return nil
}

// audit takes a last backup, which must succeed.
func (w *bankBackups) audit(ctx context.Context) {
	if !w.bank.opened.Load() {
		return
	}
	if err := w.check(ctx); err != nil {
		w.same.violation("the backup after healing has failed: %v", err)
	}
}

func (w *bankBackups) verdicts() []Verdict {
	v := w.same.result()
	if w.failures > 0 {
		v.Note = fmt.Sprintf("%d more backups failed during faults, the last with: %.300v", w.failures, w.lastError)
	}
	return []Verdict{v}
}
