package state

import (
	"strings"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// setPrimaryZones applies the command. The zones are part of the settings, so nodes know them when they hand over.
func (s *State) setPrimaryZones(index uint64, c *kringv1.SetPrimaryZonesRequest) error {
	zones, err := ring.NewPrimaryZones(c.GetZones())
	if err != nil {
		return kverr.New(kverr.BadRequest, err.Error())
	}
	if zones == s.Table.Settings.PrimaryZones {
		return nil
	}
	next := *s.Table
	next.Version, next.Settings.PrimaryZones = index, zones
	s.Table = &next
	text := "primaries prefer the zones " + strings.Join(zones.All(), ", ")
	if zones == "" {
		text = "primaries prefer no zone"
	}
	s.recordEvent(&kringv1.Event{Type: kringv1.Event_TYPE_SETTINGS, Text: text})
	return nil
}

// SetPrimaryZones returns the command that sets the zones in which primaries should be.
func SetPrimaryZones(zones []string) *kringv1.CoordinatorCommand {
	return &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_SetPrimaryZones{
		SetPrimaryZones: &kringv1.SetPrimaryZonesRequest{Zones: zones},
	}}
}
