package faults

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

// conflictReporter is a Transactor whose failed conditions can return the current values.
type conflictReporter interface {
	// rewrite stores values again if their versions are unchanged. It returns an error unless a condition fails.
	rewrite(ctx context.Context, keys []string, old []Answer) ([]conflictKeyState, error)
}

// conflictKeyState is the state that a condition has met.
type conflictKeyState struct {
	transactionLine
	Failed bool `json:"failed"`
}

const rewriteTimeout = 10 * time.Second

func (r *REST) rewrite(ctx context.Context, keys []string, old []Answer) ([]conflictKeyState, error) {
	ctx, cancel := context.WithTimeout(ctx, rewriteTimeout)
	defer cancel()
	var body bytes.Buffer
	for i, key := range keys {
		appendLine(&body, map[string]any{"key": key, "value": string(old[i].Value), "if_version": old[i].Version})
	}
	answer, err := r.sendOnNewConn(ctx, http.MethodPost, "/v1/batch?atomic=true&current=true", &body)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusPreconditionFailed {
		return nil, fmt.Errorf("the transaction returned %s", answer.Status)
	}
	var problem struct {
		Keys []conflictKeyState `json:"keys"`
	}
	err = json.NewDecoder(answer.Body).Decode(&problem)
	return problem.Keys, err
}

// checkConflictValues writes over outdated versions. The refusal must have all accounts as of one moment.
func (w *transferWorkload) checkConflictValues(ctx context.Context, store conflictReporter, old []Answer) {
	met, err := store.rewrite(ctx, w.keys, old)
	if err != nil {
		return // a fault
	}
	w.totalBalanceCheck.addChecked(1)
	if len(met) != len(old) {
		w.totalBalanceCheck.addViolation("a failed transaction returned %d of %d accounts", len(met), len(old))
		return
	}
	found := make([]Answer, len(met))
	for i, k := range met {
		found[i].Value = []byte(k.Value)
		if k.Failed == (k.Version == old[i].Version) {
			w.totalBalanceCheck.addViolation("a transaction expected version %d of account %d, and met %+v", old[i].Version, i, k)
		}
	}
	if _, err := balancesOf(found); err != nil {
		w.totalBalanceCheck.addViolation("the values of a failed transaction: %v", err)
	}
}
