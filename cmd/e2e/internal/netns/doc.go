// Package netns gives each member of a cluster on this machine a network namespace. A bridge connects the namespaces,
// so that links between members can be cut or slowed in one direction or both. It needs Linux, root, iproute2 and util-linux.
//
// A cut is an entry in the sender's neighbour table with a hardware address that no member has. The sender's packets
// leave but reach no member, while those of the other direction arrive. As with a cut cable, no connection is refused
// or reset.
//
// The names of namespaces and links contain the pid of the process that created them. Close removes them. The next New
// removes those that killed processes left behind.
package netns
