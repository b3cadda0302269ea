package coordinator

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/kringdb/kring/coordinator/internal/consensus"
)

const diskRetryInterval = time.Second

// openDisk opens the data directory. While the disk is full or fails, it tries again, so that no operator has to
// restart this coordinator when the disk recovers. If ctx ends first, it returns nil without an error.
func (c *Coordinator) openDisk(ctx context.Context) (*consensus.Disk, error) {
	lastLogged := ""
	for {
		d, err := consensus.OpenDisk(c.cfg.DataDir, c.cfg.ID, c.cfg.Logger, c.cfg.DiskFault)
		if err == nil {
			return d, nil
		}
		if !isDiskFault(err) {
			return nil, err
		}
		if err.Error() != lastLogged {
			c.cfg.Logger.Warn("could not open the data directory: trying again every second", "error", err)
			lastLogged = err.Error()
		}
		c.setWaitReason("the disk: " + err.Error())
		select {
		case <-ctx.Done():
			return nil, nil
		case <-time.After(diskRetryInterval):
		}
	}
}

// isDiskFault reports whether the disk is full or fails. Other errors mean that the directory is wrong.
func isDiskFault(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EIO)
}
