//go:build !linux

package breakage

import (
	"errors"
	"os"
)

var errUnsupportedOS = errors.New("small disks need Linux")

func fillDisk(*os.File) error { return errUnsupportedOS }

func spaceLeft(string) (uint64, error) { return 0, errUnsupportedOS }

// MountSmallDisk fails.
func MountSmallDisk(int64) (string, func() error, error) { return "", nil, errUnsupportedOS }
