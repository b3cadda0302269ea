// Package view turns the state of the cluster into the types of gateway/api. Most functions have the name of the type that
// they return. For the dashboard, ClusterFeed keeps the newest state, and History keeps the figures of the last hour.
package view
