//go:build !unix

package backup

// owner is the user and the group of a directory, which only Unix has.
type owner struct{}

func ownerOf(string) (owner, error) { return owner{}, nil }

func (owner) chownAll(string) error { return nil }
