package resources

import (
	"math"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestCgroupMemory(t *testing.T) {
	const (
		v2 = "34 25 0:30 / /sys/fs/cgroup rw,nosuid,nodev - cgroup2 cgroup2 rw,nsdelegate\n"
		v1 = "40 32 0:35 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n41 32 0:36 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n"
	)
	for name, test := range map[string]struct {
		files map[string]string
		want  uint64
	}{
		"none": {nil, math.MaxUint64},
		"no limit": {map[string]string{
			"proc/self/cgroup": "0::/a\n", "proc/self/mountinfo": v2, "sys/fs/cgroup/a/memory.max": "max\n",
		}, math.MaxUint64},
		"systemd's MemoryMax": {map[string]string{
			"proc/self/cgroup": "0::/system.slice/kring-node.service\n", "proc/self/mountinfo": v2,
			"sys/fs/cgroup/system.slice/kring-node.service/memory.max": "268435456\n",
		}, 256 << 20},
		"MemoryHigh is lower": {map[string]string{
			"proc/self/cgroup": "0::/a\n", "proc/self/mountinfo": v2, "sys/fs/cgroup/a/memory.max": "300\n", "sys/fs/cgroup/a/memory.high": "200\n",
		}, 200},
		"a parent's": {map[string]string{
			"proc/self/cgroup": "0::/pod/container\n", "proc/self/mountinfo": v2,
			"sys/fs/cgroup/pod/container/memory.max": "900\n", "sys/fs/cgroup/pod/memory.max": "700\n", "sys/fs/cgroup/other/memory.max": "1\n",
		}, 700},
		"a container with a namespace of its own": {map[string]string{
			"proc/self/cgroup": "0::/\n", "proc/self/mountinfo": v2, "sys/fs/cgroup/memory.max": "500\n",
		}, 500},
		"version 1": {map[string]string{
			"proc/self/cgroup": "9:cpu:/x\n8:memory,hugetlb:/docker/1f\n", "proc/self/mountinfo": v1,
			"sys/fs/cgroup/memory/docker/1f/memory.limit_in_bytes": "600\n", "sys/fs/cgroup/memory/x/memory.limit_in_bytes": "1\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n",
		}, 600},
		"version 1, in a container": {map[string]string{
			"proc/self/cgroup":                           "8:memory:/docker/1f\n",
			"proc/self/mountinfo":                        "40 32 0:35 /docker/1f /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "600\n",
		}, 600},
		"both": {map[string]string{
			"proc/self/cgroup": "8:memory:/a\n0::/b\n", "proc/self/mountinfo": v1 + "50 32 0:37 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n",
			"sys/fs/cgroup/memory/a/memory.limit_in_bytes": "600\n",
		}, 600},
		"nonsense": {map[string]string{"proc/self/cgroup": "x\n", "proc/self/mountinfo": "- - -\n"}, math.MaxUint64},
	} {
		t.Run(name, func(t *testing.T) {
			files := fstest.MapFS{}
			for path, text := range test.files {
				files[path] = &fstest.MapFile{Data: []byte(text)}
			}
			require.Equal(t, test.want, cgroupMemory(files))
		})
	}
}
