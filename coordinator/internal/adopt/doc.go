// Package adopt finds out what lost coordinators had decided, from the records of the nodes.
//
// Coordinators that were restored from a backup have an old partition map. Rebuilt coordinators have none. Since the
// backup, replicas may have left the in-sync set. If the coordinators made such a replica a primary, acknowledged writes
// would be lost. Tokens that were revoked after the backup would also be valid again.
//
// Each node saves the configurations that it has acted on. So the nodes together know every decision that matters
// (rule 23 in node/internal/replica/README.md):
//
//  1. [Evidence.FetchRecords] requests the records of the nodes, and of all further nodes that their partition maps name.
//  2. [Evidence.Reconcile] takes the newest configuration of each partition. It lists contradictions and missing nodes.
//  3. If there are none, [Result.Command] gives every partition an epoch that was never used. [AccessCommands] brings
//     the list of tokens up to date.
//
// The package is pure: the caller sends the requests and proposes the commands.
package adopt
