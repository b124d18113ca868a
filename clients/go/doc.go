// Package tidegate requests authorization decisions from a Tidegate cluster.
//
// Create one [Client] with [NewClient] and share it between goroutines. [Client.Check] decides one
// request, [Client.Require] turns a deny into an error, and [Client.Plan] returns the condition
// that selects the resources that a principal may access.
//
// The client fails closed: anything that is not a decision is an [*Error], and the zero [Decision]
// and [Plan] allow nothing.
//
// Reads are monotonic, also across failover. To read your own writes, add [Client.ObserveWrites] to
// the AWS SDK clients that make them.
//
// [Client.ApplyChangeSet] applies several writes atomically, and [Client.Watch] reports changes.
package tidegate
