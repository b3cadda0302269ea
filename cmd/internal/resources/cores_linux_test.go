package resources

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestSplitCores(t *testing.T) {
	child := exec.Command("sh", "-c", `sh -c 'echo $$; read line'; exit 0`)
	in, err := child.StdinPipe()
	require.NoError(t, err)
	out, err := child.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, child.Start())
	var grandchild int
	_, err = fmt.Fscan(out, &grandchild)
	require.NoError(t, err)

	require.NoError(t, SplitCores())
	var cores [3]unix.CPUSet
	for i, pid := range []int{0, child.Process.Pid, grandchild} {
		require.NoError(t, unix.SchedGetaffinity(pid, &cores[i]))
	}
	require.Equal(t, max(cores[0].Count(), 2), cores[1].Count()+cores[2].Count())
	require.Equal(t, cores[0].Count() == 1, cores[1] == cores[2])
	require.NoError(t, in.Close())
	require.NoError(t, child.Wait())
}
