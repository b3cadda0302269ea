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

// minBackupInterval is the shortest time between two backups.
const minBackupInterval = time.Second

// backupWorkload takes one backup after the other, and checks the bank's total in each. A fault may make a backup fail.
type backupWorkload struct {
	bank              *transferWorkload
	backups           Backups
	totalBalanceCheck *checkRecorder

	nextBackupAt time.Duration
	failures     int
	lastError    error
}

func newBackupWorkload(bank *transferWorkload, backups Backups) *backupWorkload {
	return &backupWorkload{
		bank: bank, backups: backups,
		totalBalanceCheck: newCheckRecorder("accounts have the same total in every restored backup", "backups"),
	}
}

func (w *backupWorkload) clients() []client { return []client{w} }

// step takes a backup if one is due. Backups run at most half of the time, so that large ones leave room for the load.
func (w *backupWorkload) step(ctx context.Context) {
	began := w.bank.clock.Now()
	if began < w.nextBackupAt || !w.bank.accountsExist.Load() {
		return
	}
	if err := w.backUpAndVerify(ctx); err != nil {
		w.failures, w.lastError = w.failures+1, err
	}
	now := w.bank.clock.Now()
	w.nextBackupAt = now + max(minBackupInterval, now-began)
}

func (w *backupWorkload) backUpAndVerify(ctx context.Context) error {
	values, err := w.backups.BackUpAndRestore(ctx, w.bank.prefix)
	if err != nil {
		return err
	}
	w.totalBalanceCheck.addChecked(1)
	found := make([]Answer, len(w.bank.keys))
	for i, key := range w.bank.keys {
		found[i].Value = []byte(values[key])
	}
	if _, err := balancesOf(found); err != nil {
		w.totalBalanceCheck.addViolation("the backup that ended at %v: %v", roundToMillis(w.bank.clock.Now()), err)
	}
	return nil
}

// audit takes a last backup, which must succeed.
func (w *backupWorkload) audit(ctx context.Context) {
	if !w.bank.accountsExist.Load() {
		return
	}
	if err := w.backUpAndVerify(ctx); err != nil {
		w.totalBalanceCheck.addViolation("the backup after healing has failed: %v", err)
	}
}

func (w *backupWorkload) verdicts() []Verdict {
	v := w.totalBalanceCheck.result()
	if w.failures > 0 {
		v.Note = fmt.Sprintf("%d more backups failed during faults, the last with: %.300v", w.failures, w.lastError)
	}
	return []Verdict{v}
}
