package coordinator

import (
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFoundersNameEachDifference(t *testing.T) {
	changes := map[string]func(*Config){
		"--bootstrap-coordinators is 1 on c1 and 5 on c3":     func(c *Config) { c.BootstrapCoordinators = 5 },
		"--bootstrap-nodes is 3 on c1 and 4 on c3":            func(c *Config) { c.BootstrapNodes = 4 },
		"--partitions is 1024 on c1 and 8 on c3":              func(c *Config) { c.Partitions = 8 },
		"--replicas is 3 on c1 and 2 on c3":                   func(c *Config) { c.Replicas = 2 },
		"--min-insync is 2 on c1 and 1 on c3":                 func(c *Config) { c.MinInSync = 1 },
		"--group-size is 0 on c1 and 3 on c3":                 func(c *Config) { c.GroupSize = 3 },
		"--bootstrap-level is newest on c1 and 9 on c3":       func(c *Config) { c.BootstrapLevel = 9 },
		"--bootstrap-read-only is false on c1 and true on c3": func(c *Config) { c.BootstrapReadOnly = true },
		"--identity is false on c1 and true on c3":            func(c *Config) { c.Secure = true },
		"--bootstrap-token-file is none on c1 and #":          func(c *Config) { c.BootstrapToken = "secret" },
	}
	all := DefaultConfig()
	for want, change := range changes {
		cfg, founders := DefaultConfig(), told(freshMember("c1"), freshMember("c2"), freshMember("c3"))
		founders[0].Founding, founders[2].Founding = cfg.foundingValues(), cfg.foundingValues() // c2 runs an older release
		require.Empty(t, evaluateBootstrap("c1", 3, "s", founders).waitReason)
		change(&cfg)
		change(&all)
		founders[2].Founding = cfg.foundingValues()
		require.Contains(t, evaluateBootstrap("c1", 3, "s", founders).waitReason, want)
	}
	require.NotContains(t, all.foundingValues(), "secret")
	for _, f := range reflect.VisibleFields(reflect.TypeFor[Config]()) {
		value := func(c Config) any { return reflect.ValueOf(c).FieldByIndex(f.Index).Interface() }
		if strings.HasPrefix(f.Name, "Bootstrap") && f.Name != "BootstrapWait" {
			require.NotEqual(t, value(DefaultConfig()), value(all), "add %s to foundingSettings, and here", f.Name)
		}
	}
}
