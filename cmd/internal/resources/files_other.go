//go:build !unix

package resources

// MaxOpenFiles returns 0, because this system has no limit of open files to ask for.
func MaxOpenFiles() int { return 0 }
