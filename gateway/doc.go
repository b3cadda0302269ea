// Package gateway serves Kring to applications: over REST, and optionally over Redis's protocol. It checks the caller's
// token and the gateway's limits, and calls the cluster through the Go client. A gateway can lose all of its state without
// harm.
//
// This package is not part of Kring's public Go API: any release may change it.
//
// For a request for a key, the gateway asks no coordinator, because the Go client holds the partition map. It caches no
// values.
//
// This package has the configuration, and assembles these parts:
//
//   - internal/core has what all protocols share: the client, rights, budgets, heartbeats and the order of the shutdown.
//   - internal/web is the frontend for HTTP: REST and the dashboard.
//   - internal/redis is the frontend for Redis's protocol.
//   - internal/view turns the state of the cluster into the JSON of package api.
//
// The frontends never import each other.
package gateway
