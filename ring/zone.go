package ring

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// MaxZoneBytes is the longest name of a zone.
const MaxZoneBytes = 128

// machinePrefix begins the name of a machine in Member.Zone. The zone has both names, so that released coordinators store
// and pass on the machine too. They treat each machine as a zone.
const machinePrefix = "machine="

// JoinZone returns the Member.Zone of a node on a machine in a zone, such as "eu-1a/machine=host3". Either may be empty.
func JoinZone(zone, machine string) string {
	switch {
	case machine == "":
		return zone
	case zone == "":
		return machinePrefix + machine
	}
	return zone + "/" + machinePrefix + machine
}

// SplitZone returns the zone and the machine in a Member.Zone. It reverses JoinZone.
func SplitZone(joined string) (zone, machine string) {
	if machine, found := strings.CutPrefix(joined, machinePrefix); found {
		return "", machine
	}
	zone, machine, _ = strings.Cut(joined, "/"+machinePrefix)
	return zone, machine
}

// CheckZone returns an error if name is no name for a zone. Characters that control a terminal would let a name forge the
// output of commands.
func CheckZone(name string) error {
	switch {
	case len(name) > MaxZoneBytes:
		return fmt.Errorf("the zone's name has %d bytes: at most %d", len(name), MaxZoneBytes)
	case !utf8.ValidString(name), strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }):
		return errors.New("the zone's name has characters that cannot be seen: leave out control characters, line breaks and the colours of a terminal")
	}
	return nil
}
