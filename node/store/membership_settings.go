package store

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// The settings file is text (text_file.go). It holds the cluster settings that this node received last. Coordinators that
// have lost all their data get them from the nodes: without the number of partitions, no key can be found. The store
// itself uses only the level.
//
// Format 2 adds the cluster level. It is written only from level 1 on, because releases without levels cannot read it.
// A cluster with a level refuses those releases anyway. Format 3 adds the default TTLs, and is written only if there are
// some. Format 4 also has the size of groups, and is written only if there are groups. Format 5 also has the fence, and is
// written only if that was ever closed. Format 6 also has the revision, and is written only if there is one.
// Format 7 also has the ranges that the fence closes, and is written only while there are some.
const (
	settingsFile           = "SETTINGS"
	settingsFormat         = "kring-settings 1"
	settingsFormatLevel    = "kring-settings 2"
	settingsFormatTTLs     = "kring-settings 3"
	settingsFormatGroups   = "kring-settings 4"
	settingsFormatFence    = "kring-settings 5"
	settingsFormatRevision = "kring-settings 6"
	settingsFormatClosed   = "kring-settings 7"
	fenceLayout            = "%d %d %d %t"
)

func encodeSettings(s ring.Settings) []byte {
	number := func(n uint32) string { return strconv.FormatUint(uint64(n), 10) }
	fields := []textField{
		{"cluster", strconv.Quote(s.ClusterID)},
		{"partitions", number(s.Partitions)},
		{"replicas", number(s.Replicas)},
		{"min_insync", number(s.MinInSync)},
	}
	if s.Level == 0 {
		return encodeText(settingsFormat, fields...)
	}
	fields = append(fields, textField{"level", number(s.Level)})
	ttls := textField{"default_ttls", hex.EncodeToString([]byte(s.DefaultTTLs))}
	fence := textField{"fence", fmt.Sprintf(fenceLayout, s.Fence.Number, s.Fence.Holder, s.Fence.Mode, s.Fence.Promoted)}
	revision := textField{"revision", strconv.FormatUint(s.Revision, 10)}
	switch {
	case s.Fence.Loading || s.Fence.Restoring != "":
		return encodeText(settingsFormatClosed, append(fields, textField{"group_size", number(s.GroupSize)},
			textField{"loading", strconv.FormatBool(s.Fence.Loading)},
			textField{"restoring", hex.EncodeToString([]byte(s.Fence.Restoring))}, revision, fence, ttls)...)
	case s.Revision != 0:
		return encodeText(settingsFormatRevision, append(fields, textField{"group_size", number(s.GroupSize)}, revision, fence, ttls)...)
	case s.Fence != ring.Fence{}:
		return encodeText(settingsFormatFence, append(fields, textField{"group_size", number(s.GroupSize)}, fence, ttls)...)
	case s.GroupSize != 0:
		return encodeText(settingsFormatGroups, append(fields, textField{"group_size", number(s.GroupSize)}, ttls)...)
	case s.DefaultTTLs != "":
		return encodeText(settingsFormatTTLs, append(fields, ttls)...)
	}
	return encodeText(settingsFormatLevel, fields...)
}

func decodeSettings(b []byte) (s ring.Settings, err error) {
	names := []string{"cluster", "partitions", "replicas", "min_insync"}
	numbers := []*uint32{&s.Partitions, &s.Replicas, &s.MinInSync}
	format := settingsFormat
	if bytes.HasPrefix(b, []byte(settingsFormatLevel+"\n")) {
		format, names, numbers = settingsFormatLevel, append(names, "level"), append(numbers, &s.Level)
	}
	if bytes.HasPrefix(b, []byte(settingsFormatTTLs+"\n")) {
		format, names, numbers = settingsFormatTTLs, append(names, "level", "default_ttls"), append(numbers, &s.Level)
	}
	if bytes.HasPrefix(b, []byte(settingsFormatGroups+"\n")) {
		format, names, numbers = settingsFormatGroups, append(names, "level", "group_size", "default_ttls"), append(numbers, &s.Level, &s.GroupSize)
	}
	if bytes.HasPrefix(b, []byte(settingsFormatFence+"\n")) {
		format, names, numbers = settingsFormatFence, append(names, "level", "group_size", "fence", "default_ttls"), append(numbers, &s.Level, &s.GroupSize)
	}
	if bytes.HasPrefix(b, []byte(settingsFormatRevision+"\n")) {
		format, numbers = settingsFormatRevision, append(numbers, &s.Level, &s.GroupSize)
		names = append(names, "level", "group_size", "revision", "fence", "default_ttls")
	}
	if bytes.HasPrefix(b, []byte(settingsFormatClosed+"\n")) {
		format, numbers = settingsFormatClosed, append(numbers, &s.Level, &s.GroupSize)
		names = append(names, "level", "group_size", "loading", "restoring", "revision", "fence", "default_ttls")
	}
	values, err := decodeText(b, format, names...)
	if err != nil {
		return ring.Settings{}, err
	}
	if format == settingsFormatClosed {
		prefixes, err := hex.DecodeString(values[len(values)-4])
		if err != nil {
			return ring.Settings{}, err
		}
		s.Fence.Restoring, s.Fence.Loading = string(prefixes), values[len(values)-5] == "true"
	}
	if slices.Contains(names, "revision") {
		if s.Revision, err = strconv.ParseUint(values[len(values)-3], 10, 64); err != nil {
			return ring.Settings{}, err
		}
	}
	if f := &s.Fence; slices.Contains(names, "fence") {
		if _, err := fmt.Sscanf(values[len(values)-2], fenceLayout, &f.Number, &f.Holder, &f.Mode, &f.Promoted); err != nil {
			return ring.Settings{}, err
		}
	}
	if names[len(names)-1] == "default_ttls" {
		rules, err := hex.DecodeString(values[len(values)-1])
		if err != nil {
			return ring.Settings{}, err
		}
		s.DefaultTTLs = ring.DefaultTTLs(rules)
	}
	if s.ClusterID, err = strconv.Unquote(values[0]); err != nil {
		return ring.Settings{}, err
	}
	for i, to := range numbers {
		n, err := strconv.ParseUint(values[i+1], 10, 32)
		if err != nil {
			return ring.Settings{}, err
		}
		*to = uint32(n)
	}
	return s, s.Validate()
}

// readSettings returns zero settings if there is no file. Directories of older releases have none.
func readSettings(fs vfs.FS, dir string) (ring.Settings, error) {
	b, found, err := readText(fs, dir, settingsFile)
	if err != nil || !found {
		return ring.Settings{}, err
	}
	s, err := decodeSettings(b)
	if err != nil {
		return ring.Settings{}, fmt.Errorf("%w: %s: %w; %s", ErrCorrupt, fs.PathJoin(dir, settingsFile), err, diskio.CorruptionAdvice)
	}
	return s, nil
}

func (m *membership) Settings() ring.Settings {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.settings
}

func (m *membership) SetSettings(s ring.Settings) error {
	if err := s.Validate(); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if s == m.settings {
		return nil
	}
	if err := m.onSettings(s); err != nil {
		return err
	}
	if err := writeText(m.fs, m.dir, settingsFile, encodeSettings(s)); err != nil {
		return err
	}
	m.settings = s
	return nil
}
