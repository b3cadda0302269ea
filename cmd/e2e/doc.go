// Package e2e holds the tests of whole clusters. They run a cluster in one process, or as processes of the real binary
// that they kill and restart. The package has no code of its own. With -short, nearly all are skipped.
//
// Tests that mostly wait run in parallel. Those that measure, or that need both cores, run alone.
// The files figures_*_test.go take the published measurements.
//
// Environment variables set the size of the tests:
//
//   - KRING_E2E_KEYS: the number of keys that are written (default 3,000)
//   - KRING_E2E_LOAD: the duration of load (default 3 s)
//   - KRING_E2E_KINDS: the kinds of faults
//   - KRING_E2E_REPORTS: a directory for the reports of fault runs
package e2e
