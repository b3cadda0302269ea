package coordinator

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/ring"
)

// foundingSettings are all settings that form a cluster. Any founder may become the leader that applies them, so all
// must agree. Gossip carries the values in this order: add new ones at the end, and without spaces.
var foundingSettings = []struct {
	flag  string
	value func(*Config) any
}{
	{"bootstrap-coordinators", func(c *Config) any { return c.BootstrapCoordinators }},
	{"bootstrap-nodes", func(c *Config) any { return c.BootstrapNodes }},
	{"partitions", func(c *Config) any { return c.Partitions }},
	{"replicas", func(c *Config) any { return c.Replicas }},
	{"min-insync", func(c *Config) any { return c.MinInSync }},
	{"group-size", func(c *Config) any { return c.GroupSize }},
	{"bootstrap-level", foundingLevel},
	{"bootstrap-read-only", func(c *Config) any { return c.BootstrapReadOnly }},
	{"identity", func(c *Config) any { return c.Secure }},
	{"bootstrap-token-file", foundingToken},
}

// foundingLevel lets founders of different releases agree on their defaults.
func foundingLevel(c *Config) any {
	if c.BootstrapLevel == ring.NewestLevel {
		return "newest"
	}
	return c.BootstrapLevel
}

// foundingToken returns a short fingerprint, which may appear in logs.
func foundingToken(c *Config) any {
	if c.BootstrapToken == "" {
		return "none"
	}
	sum := sha256.Sum256([]byte("founding " + c.BootstrapToken))
	return fmt.Sprintf("#%x", sum[:4])
}

// foundingValues returns the values of foundingSettings, as in gossip.Member.Founding.
func (c *Config) foundingValues() string {
	values := make([]string, len(foundingSettings))
	for i, s := range foundingSettings {
		values[i] = fmt.Sprint(s.value(c))
	}
	return strings.Join(values, " ")
}

// digestedSettings returns the settings in bootstrapDigest. Founders of different releases must get the same text.
func (c *Config) digestedSettings() string {
	text := fmt.Sprintf("%d %d %d", c.Partitions, c.Replicas, c.MinInSync)
	if c.GroupSize > 0 {
		text += fmt.Sprint(" ", c.GroupSize)
	}
	return text
}

// describeFoundingMismatch names each setting in which a founder differs from the first one; empty: they agree.
func describeFoundingMismatch(founders []gossip.Member) string {
	var differences []string
	for i, s := range foundingSettings {
		var first, wanted string
		for _, m := range founders {
			switch values := strings.Fields(m.Founding); {
			case i >= len(values): // its release does not send this setting
			case first == "":
				first, wanted = m.ID, values[i]
			case values[i] != wanted:
				differences = append(differences, fmt.Sprintf("--%s is %s on %s and %s on %s", s.flag, wanted, first, values[i], m.ID))
			}
		}
	}
	if len(differences) == 0 {
		return ""
	}
	return "the founders were started with other settings (" + strings.Join(differences, "; ") + "): restart them with the same"
}
