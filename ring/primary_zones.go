package ring

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// MaxPrimaryZones is how many zones a preference may name.
const MaxPrimaryZones = 16

// PrimaryZones lists the zones in which primaries should be, the best first. It is a string, so that Settings stay
// comparable: each name ends with a line break. The zero value prefers no zone.
type PrimaryZones string

// NewPrimaryZones returns the list of these zones. It refuses a name that is empty, invalid or repeated.
func NewPrimaryZones(zones []string) (PrimaryZones, error) {
	if len(zones) > MaxPrimaryZones {
		return "", fmt.Errorf("%d zones are preferred: name at most %d", len(zones), MaxPrimaryZones)
	}
	var list strings.Builder
	for i, zone := range zones {
		switch _, machine := SplitZone(zone); {
		case zone == "":
			return "", errors.New("a preferred zone has no name")
		case machine != "":
			return "", fmt.Errorf("%q names a machine: name only its zone", zone)
		case slices.Contains(zones[:i], zone):
			return "", fmt.Errorf("the zone %q is named twice", zone)
		}
		if err := CheckZone(zone); err != nil {
			return "", err
		}
		list.WriteString(zone + "\n")
	}
	return PrimaryZones(list.String()), nil
}

// All returns the zones in order.
func (z PrimaryZones) All() []string {
	return strings.FieldsFunc(string(z), func(r rune) bool { return r == '\n' })
}

// Index returns the place in the list of the zone in a Member.Zone. All other zones share the place after the last.
func (z PrimaryZones) Index(joined string) (index int) {
	zone, _ := SplitZone(joined)
	for line := range strings.Lines(string(z)) {
		if strings.TrimSuffix(line, "\n") == zone {
			break
		}
		index++
	}
	return min(index, MaxPrimaryZones)
}
