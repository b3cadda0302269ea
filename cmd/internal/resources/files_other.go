//go:build !unix

package resources

// OpenFiles returns 0, because this system has no limit of open files to ask for.
func OpenFiles() int { return 0 }
