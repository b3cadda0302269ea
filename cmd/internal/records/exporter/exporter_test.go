package exporter

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/tree"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	modelPartitions = 4
	modelMillis     = 1_000_000 // the time of the model's clock
)

// model is a gateway whose keys change at random before each line of a listing and before each call.
type model struct {
	t      *testing.T
	mu     sync.Mutex
	random *rand.Rand
	values map[string]string
	logs   [modelPartitions][]*kringv1.BackupRecord
	// changeOdds is n if one of n steps changes a key; 0: none does.
	changeOdds  int
	trims       int               // readings of a log that are still to fail
	breaks      bool              // the listing fails after its first key
	standbyCuts int               // cuts that still find a standby between two moments of its source
	atCut       map[string]string // the keys at the last cut

	fixedListing func() []byte // nil: the listing has the values
}

func newModel(t *testing.T, seed uint64, keys int) *model {
	m := &model{t: t, random: rand.New(rand.NewPCG(seed, seed)), values: map[string]string{}}
	for range keys {
		m.change()
	}
	return m
}

func (m *model) change() {
	names := []string{"a", "a\n", "a\"", "a\xff", "ä", "b", "b\\", "ba", "c", "c\u2028"}
	prefix := []string{"p/", "p/", "q/"}[m.random.IntN(3)]
	r := &kringv1.BackupRecord{Key: []byte(prefix + names[m.random.IntN(len(names))])}
	delete(m.values, string(r.Key))
	switch m.random.IntN(5) {
	case 0:
		r.Kind = kringv1.BackupRecord_KIND_DELETED
	case 1:
		r.Attributes = &kringv1.Attributes{ExpiresUnixMillis: modelMillis}
	default:
		r.Value = fmt.Append(nil, m.random.Uint32(),
			strings.Repeat("v", m.random.IntN(2)*m.random.IntN(writeBufferBytes/5)))
		m.values[string(r.Key)] = string(r.Value)
	}
	id := ring.PartitionOf(r.Key, modelPartitions)
	m.logs[id] = append(m.logs[id], r)
}

func (m *model) step() {
	if m.changeOdds > 0 && m.random.IntN(m.changeOdds) == 0 {
		m.change()
	}
}

// ServeHTTP implements http.Handler.
func (m *model) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.step()
	body, err := io.ReadAll(r.Body)
	require.NoError(m.t, err)
	var answer []byte
	switch r.URL.Path {
	case api.KeysPath:
		answer = m.list()
	case api.BackupPositionsPath:
		var req kringv1.BackupPositionsRequest
		require.NoError(m.t, req.UnmarshalVTUnsafe(body))
		answer, err = m.positions(req.GetExact()).MarshalVT()
	case api.BackupLogsPath:
		var req kringv1.ReadLogsRequest
		require.NoError(m.t, req.UnmarshalVTUnsafe(body))
		answer, err = m.readLogs(&req).MarshalVT()
	}
	require.NoError(m.t, err)
	w.Header().Set("Content-Type", api.ProtobufType)
	_, err = w.Write(answer)
	require.NoError(m.t, err)
}

func (m *model) list() []byte {
	if m.fixedListing != nil {
		return m.fixedListing()
	}
	var text bytes.Buffer
	for last := "p/"; ; m.step() {
		keys := slices.Sorted(maps.Keys(m.values))
		next := slices.IndexFunc(keys, func(key string) bool { return key > last })
		if next < 0 || !strings.HasPrefix(keys[next], "p/") {
			return append(text.Bytes(), `{"complete":true}`+"\n"...)
		}
		last = keys[next]
		require.NoError(m.t, writeLine(&text, []byte(last), []byte(m.values[last]), nil))
		if m.breaks {
			return append(text.Bytes(), `{"error":"no","code":"bad_request"}`+"\n"...)
		}
	}
}

func (m *model) positions(exact bool) *kringv1.BackupPositions {
	at := &kringv1.BackupPositions{ClusterId: "c1", UnixMillis: modelMillis}
	for id, log := range m.logs {
		at.Partitions = append(at.Partitions, &kringv1.BackupPosition{Partition: uint32(id), Seq: uint64(len(log))})
	}
	if exact && m.standbyCuts > 0 {
		m.standbyCuts--
		at.Standby = &kringv1.StandbyCut{}
		m.values["p/late"] = "1"
		id := ring.PartitionOf([]byte("p/late"), modelPartitions)
		m.logs[id] = append(m.logs[id], &kringv1.BackupRecord{Key: []byte("p/late"), Value: []byte("1")})
	} else if exact {
		m.atCut = maps.Clone(m.values)
		maps.DeleteFunc(m.atCut, func(key, _ string) bool { return !strings.HasPrefix(key, "p/") })
	}
	return at
}

// readLogs returns one entry of one partition.
func (m *model) readLogs(req *kringv1.ReadLogsRequest) *kringv1.LogPages {
	r := req.GetRanges()[m.random.IntN(len(req.GetRanges()))]
	page := &kringv1.LogPage{Partition: r.GetPartition(), Seq: r.GetSince() + 1}
	page.Trimmed = m.trims > 0 && m.random.IntN(2) == 0
	if page.Trimmed {
		m.trims--
	}
	var err error
	page.Records, err = (&kringv1.BackupRecords{Records: m.logs[page.Partition][r.GetSince():page.Seq]}).MarshalVT()
	require.NoError(m.t, err)
	return &kringv1.LogPages{Pages: []*kringv1.LogPage{page}}
}

// export returns the text of an export, and the number of keys that it has reported.
func (m *model) export(toFile bool) (text string, keys int, _ error) {
	server := httptest.NewServer(m)
	defer server.Close()
	client, err := rest.NewWithOptions([]string{server.URL}, rest.Options{})
	require.NoError(m.t, err)
	e := Export{Client: client, Timeout: time.Minute, Prefix: []byte("p/")}
	e.OnProgress = func(n, _ int64) { keys += int(n) }
	f, err := os.Create(filepath.Join(m.t.TempDir(), "export"))
	require.NoError(m.t, err)
	if toFile {
		err = e.Save(m.t.Context(), f)
	} else {
		_, err = e.Stream(m.t.Context(), f)
	}
	require.NoError(m.t, f.Close())
	written, readErr := os.ReadFile(f.Name())
	require.NoError(m.t, readErr)
	return string(written), keys, err
}

// importText applies the records that an import reads. order has their keys.
func importText(t *testing.T, text string) (values map[string]string, order []string, _ error) {
	t.Helper()
	f, err := records.Open(strings.NewReader(text), records.Options{Format: records.Auto, Key: "key", Value: "value"})
	values = map[string]string{}
	for err == nil {
		var r records.Record
		if r, err = f.Next(); err != nil {
			break
		}
		var line struct {
			Op, Key, Value string
			KeyBase64      string `json:"key_base64"`
		}
		require.NoError(t, json.Unmarshal(r.Text, &line))
		decoded, err := rest.FromBase64(line.KeyBase64)
		require.NoError(t, err)
		key := line.Key + string(decoded)
		order = append(order, key)
		if line.Op == "delete" {
			require.Contains(t, values, key, "the export deletes only keys that it has listed")
			delete(values, key)
		} else {
			values[key] = line.Value
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return values, order, err
}

func TestExportHasTheKeysOfItsCut(t *testing.T) {
	for seed := range uint64(45) {
		for _, toFile := range []bool{false, true} {
			m := newModel(t, seed, []int{0, 2, 40}[seed%3])
			m.changeOdds, m.trims = []int{0, 1, 1, 1, 3}[seed%5], int(seed%4)
			text, keys, err := m.export(toFile)
			require.NoError(t, err, seed)
			got, order, err := importText(t, text)
			require.NoError(t, err, "seed %d: %.300s", seed, text)
			require.Equal(t, m.atCut, got, seed)
			require.Len(t, got, keys, seed)
			if toFile || m.changeOdds == 0 {
				require.Equal(t, slices.Sorted(maps.Keys(got)), order, "seed %d: each key once, in byte order", seed)
			}
		}
	}
}

func TestNoBeginningOfAnExportIsImported(t *testing.T) {
	m := newModel(t, 1, 40)
	for key := range m.values {
		m.values[key] = "short"
	}
	text, _, err := m.export(false)
	require.NoError(t, err)
	for length := range len(text) - len("\n") {
		_, _, err := importText(t, text[:length])
		require.Error(t, err, text[:length])
		if strings.HasSuffix(text[:length], "\n") {
			_, _, err = importText(t, text[:length]+text)
			require.ErrorContains(t, err, "lacks its last line", "a complete export follows a failed one")
		}
	}
	lines := slices.Collect(strings.Lines(text))
	_, _, err = importText(t, strings.Join(slices.Delete(slices.Clone(lines), 1, 2), ""))
	require.ErrorContains(t, err, "del(.keys)")
	for first := 1; first < len(lines); first++ {
		_, _, err = importText(t, strings.Join(lines[first:], ""))
		require.ErrorContains(t, err, "first line is missing")
	}
	for _, whole := range []string{text + text, strings.Join(lines[1:3], "")} {
		_, _, err = importText(t, whole)
		require.NoError(t, err, "joined exports and selected lines are no failures")
	}
}

// partLines returns the three lines of a collection.
func partLines(t *testing.T, key string) (lines []string) {
	packer := tree.Packer{MaxBytes: 10, Send: func(contentType string, part []byte) error {
		var line strings.Builder
		err := writeLine(&line, []byte(key), part, &kringv1.Attributes{ContentType: contentType})
		lines = append(lines, line.String())
		return err
	}}
	for number := range uint64(2) {
		require.NoError(t, packer.Add(tree.Entry{Number: number + 1, Page: "a long page"}))
	}
	require.NoError(t, packer.Finish(tree.ContentTypePrefix+"hash", "head"))
	require.Len(t, lines, 3)
	return lines
}

// exportListing exports a fixed listing, during which a key may be deleted.
func exportListing(t *testing.T, listing, deleted string, toFile bool) string {
	m := newModel(t, 1, 0)
	m.fixedListing = func() []byte {
		if key := []byte(deleted); deleted != "" {
			id := ring.PartitionOf(key, modelPartitions)
			m.logs[id] = append(m.logs[id], &kringv1.BackupRecord{Key: key, Kind: kringv1.BackupRecord_KIND_DELETED})
		}
		return []byte(listing + `{"complete":true}` + "\n")
	}
	text, _, err := m.export(toFile)
	require.NoError(t, err)
	return text
}

func TestCollectionThatVanishesDuringItsListingIsWithdrawn(t *testing.T) {
	parts, other := strings.Join(partLines(t, "p/b")[:2], ""), `{"key":"p/%s","bytes":1,"value":"1"}`+"\n"
	for _, listing := range []string{parts, fmt.Sprintf(other, "a") + parts, parts + fmt.Sprintf(other, "c")} {
		for _, deleted := range []string{"p/b", ""} { // no log has an expiry yet
			for _, toFile := range []bool{false, true} {
				values, _, err := importText(t, exportListing(t, listing, deleted, toFile))
				require.NoError(t, err)
				require.NotContains(t, values, "p/b")
				require.Len(t, values, strings.Count(listing, `"value":"1"`))
			}
		}
	}
}

func TestExportThatLacksAnyLineOfACollectionIsRefused(t *testing.T) {
	for _, listing := range [][]string{partLines(t, "p/a"), append(partLines(t, "p/a"), partLines(t, "p/b")...)} {
		text := exportListing(t, strings.Join(listing, ""), "", false)
		_, _, err := importText(t, text)
		require.NoError(t, err)
		lines := slices.Collect(strings.Lines(text))
		for i := range lines {
			_, _, err := importText(t, strings.Join(slices.Delete(slices.Clone(lines), i, i+1), ""))
			require.Error(t, err, "without line %d", i+1)
		}
	}
}

func TestExportWithoutItsMarksIsImported(t *testing.T) {
	var deletions int
	for seed := range uint64(10) {
		m := newModel(t, seed, 40)
		m.changeOdds = 1
		text, _, err := m.export(false)
		require.NoError(t, err)
		deletions += strings.Count(text, `"op":"delete"`)
		got, _, err := importText(t, regexp.MustCompile(`,"keys":\d+`).ReplaceAllString(text, "")+`{"complete":true}`)
		require.NoError(t, err)
		require.Equal(t, m.atCut, got)
	}
	require.Positive(t, deletions)
}

// boundedFile is a file on a disk with room for limit bytes.
type boundedFile struct {
	*os.File
	limit int64
}

func (f boundedFile) Truncate(size int64) error {
	if info, err := f.Stat(); err != nil || info.Size() > f.limit {
		return cmp.Or(err, errors.New("the disk is full"))
	}
	return f.File.Truncate(size)
}

// TestLargeExportNeedsNoOtherSpace has more names of keys than stay in memory, and changes two keys.
func TestLargeExportNeedsNoOtherSpace(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "export"))
	require.NoError(t, err)
	defer func() { require.NoError(t, file.Close()) }()
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	const keys = 9000
	name := func(n int) string { return fmt.Sprintf("p/%04d%01000d", n, 0) }
	var listing bytes.Buffer
	want := map[string]string{"p/0000": "new"}
	for n := range keys {
		require.NoError(t, writeLine(&listing, []byte(name(n)), []byte("old"), nil))
		want[name(n)] = "old"
	}
	delete(want, name(keys/2))
	m := newModel(t, 1, 0)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != api.KeysPath {
			m.ServeHTTP(w, r)
			return
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		m.logs[0] = append(m.logs[0], &kringv1.BackupRecord{Key: []byte("p/0000"), Value: []byte("new")},
			&kringv1.BackupRecord{Key: []byte(name(keys / 2)), Kind: kringv1.BackupRecord_KIND_DELETED})
		_, _ = fmt.Fprintf(w, "%s{\"complete\":true}\n", &listing) // the export sees it
	}))
	defer server.Close()
	client, err := rest.NewWithOptions([]string{server.URL}, rest.Options{})
	require.NoError(t, err)
	e := Export{Client: client, Timeout: time.Minute, OnProgress: func(_, _ int64) {}}

	var piped strings.Builder
	corrected, err := e.Stream(t.Context(), &piped)
	require.NoError(t, err)
	require.EqualValues(t, 2, corrected)
	require.NoError(t, e.Save(t.Context(), boundedFile{File: file, limit: int64(listing.Len()) + 1000}))
	saved, err := os.ReadFile(file.Name())
	require.NoError(t, err)
	for _, text := range []string{piped.String(), string(saved)} {
		got, _, err := importText(t, text)
		require.NoError(t, err)
		require.True(t, maps.Equal(want, got))
	}
}

func TestExportOfAStandbyWaitsForAMomentOfItsSource(t *testing.T) {
	m := newModel(t, 1, 0)
	m.standbyCuts = 1
	text, _, err := m.export(true)
	require.NoError(t, err)
	require.JSONEq(t, `{"key":"p/late","bytes":1,"value":"1","keys":1}`, text)
}

func TestFailedExportSaysSoInItsText(t *testing.T) {
	m := newModel(t, 1, 40)
	m.breaks = true
	text, _, err := m.export(false)
	require.Error(t, err)
	_, _, err = importText(t, text)
	require.ErrorContains(t, err, "line 2 says that this listing is not complete")
}

func TestExportEndsIfLogsNeverReachBack(t *testing.T) {
	m := newModel(t, 1, 40)
	m.changeOdds, m.trims = 1, 1<<30
	_, _, err := m.export(true)
	require.ErrorContains(t, err, "nodes drop their logs")
}

func TestMarksDoNotDependOnTheSizeOfWrites(t *testing.T) {
	for text, want := range map[string]string{
		"":                "{\"complete\":true,\"keys\":7}\n",
		"{a}\n":           "{a,\"keys\":7}\n",
		"{a}\n{b}\n{c}\n": "{a,\"keys\":0}\n{b}\n{c,\"keys\":7}\n",
	} {
		for size := 1; size <= len(text)+1; size++ {
			var out bytes.Buffer
			m := &markingWriter{to: &out}
			for piece := range slices.Chunk([]byte(text), size) {
				_, err := m.Write(piece)
				require.NoError(t, err)
			}
			unmarked, err := io.ReadAll(m.unmarked(bytes.NewReader(out.Bytes())))
			require.NoError(t, err)
			require.Equal(t, text, string(unmarked), size)
			require.NoError(t, m.finish(7, false))
			require.Equal(t, want, out.String(), size)
		}
	}
}
