package resources

import (
	"math"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
)

func TestCgroupCores(t *testing.T) {
	const (
		groups = "3:cpuset:/other\n2:cpu,cpuacct:/pod/container\n0::/pod/container\n"
		mounts = "34 25 0:30 / /v2 rw - cgroup2 cgroup2 rw\n41 32 0:36 / /v1 rw - cgroup cgroup rw,cpu,cpuacct\n"
		v1, v2 = "v1/pod/container/cpu.cfs_", "v2/pod/container/cpu.max"
	)
	for name, test := range map[string]struct {
		files map[string]string
		want  float64
	}{
		"no files":            {nil, math.Inf(1)},
		"version 2":           {map[string]string{v2: "5000 100000\n"}, 0.05},
		"version 2, no limit": {map[string]string{v2: "max 100000\n"}, math.Inf(1)},
		"version 1":           {map[string]string{v1 + "quota_us": "75000\n", v1 + "period_us": "50000\n"}, 1.5},
		"version 1, no limit": {map[string]string{v1 + "quota_us": "-1\n", v1 + "period_us": "100000\n"}, math.Inf(1)},
		"a parent's":          {map[string]string{v2: "200000 100000\n", "v2/pod/cpu.max": "25000 100000\n", "v2/other/cpu.max": "1 100"}, 0.25},
		"nonsense":            {map[string]string{v2: "0 0\n"}, math.Inf(1)},
	} {
		files := fstest.MapFS{"proc/self/cgroup": {Data: []byte(groups)}, "proc/self/mountinfo": {Data: []byte(mounts)}}
		for path, text := range test.files {
			files[path] = &fstest.MapFile{Data: []byte(text)}
		}
		cores := lowestQuota(cgroupQuotas(files))
		assert.Equal(t, test.want, cores, name) //nolint:testifylint // the quotients are exact, and some are infinite
	}
}
