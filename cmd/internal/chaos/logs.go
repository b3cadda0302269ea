package chaos

import "fmt"

// pipedProcess is a process whose output pipe can be left unread; see local.Process.
type pipedProcess interface {
	BlockOutput() error
	OutputBlocked() (bool, error)
	UnblockOutput() error
}

func (c *Cluster) pipedProcessOf(id string) (pipedProcess, error) {
	p, ok := c.cluster.Handle(id).(pipedProcess)
	if !ok {
		return nil, fmt.Errorf("%s is no process of its own", id)
	}
	return p, nil
}

// StickLog implements faults.Logs.
func (c *Cluster) StickLog(id string) error {
	p, err := c.pipedProcessOf(id)
	if err != nil {
		return err
	}
	return p.BlockOutput()
}

// Stuck implements faults.Logs.
func (c *Cluster) Stuck(id string) (bool, error) {
	p, err := c.pipedProcessOf(id)
	if err != nil {
		return false, err
	}
	return p.OutputBlocked()
}

// FreeLog implements faults.Logs.
func (c *Cluster) FreeLog(id string) error {
	p, err := c.pipedProcessOf(id)
	if err != nil {
		return err
	}
	return p.UnblockOutput()
}
