// Package tree stores a large collection of Redis's port as a B+ tree whose pages are ordinary keys.
// docs/internals/redis.md describes the design.
//
// A tree is one sequence of items. Each parent knows how many items its children have, so a position costs as little as a key.
// A caller either keeps the items sorted by key (Get, Put, Delete), or leaves all keys empty (Insert).
//
// The user's key holds the head, which has the root. Each change rewrites the path from its leaf to the head. So the head's
// version is the only condition that a commit needs. A parent also has the stamp of each child, which is a random number of
// the commit that wrote it. A page with the right stamp therefore belongs to the head, wherever and whenever it was read.
//
// The package does no I/O itself: a Host reads the pages, and the caller commits the result of Flush. The methods of a Tree
// return no errors. If a page cannot be read, they end the enclosing call of Try. The Tree is unusable afterwards.
package tree
