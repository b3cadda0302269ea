package main

import (
	"go/ast"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	wordStart = regexp.MustCompile(`[A-Z][a-z]`)
	// docs/internals/conventions.md has the replacements.
	retiredWord = regexp.MustCompile(`^ ?(most|least|note) |\b(patience|patient|lobby|guest|stranger|rival|colleague|door|` +
		`chore|parcel|lesson|fate|cramped|doomed|wish|ill|mend|stretch|judge|tidy|hindrance)(e?s|e?d|ing)?\b`)
	// releasedNames are exported, or belong to the protocol, so they cannot change.
	releasedNames = strings.Fields(`
		Chores Cramped EndPatience GetChores Ill Judge JudgeLimit Judged LeastAcknowledged LeastApplied
		EstimateDuration LeastEffective Mend MendDisk MendSyncs NoteBackup NoteBackupRequest NoteBusy NoteBusyRequest
		NoteBusyResponse NoteCommit NoteEvents NoteEventsCommand NoteStandby NoteStandbyRequest Patience PrimaryWish
		Rivals Strangers`)
)

func hasRetiredWord(name string) bool {
	words := strings.ToLower(wordStart.ReplaceAllString(name, " $0"))
	return retiredWord.MatchString(words) && !slices.Contains(releasedNames, name)
}

func TestNoIdentifierHasARetiredWord(t *testing.T) {
	for name := range strings.FieldsSeq("patience diskPatience mostKeys NoteFlush isIll wishes judged RESTDoor") {
		require.True(t, hasRetiredWord(name), name)
	}
	for name := range strings.FieldsSeq("timeout atMost note fill arrivals recommend NoteBusy") {
		require.False(t, hasRetiredWord(name), name)
	}
	retired := map[string]bool{} // caches the results, because names repeat
	found, _ := findInSource(t, ".", func(n ast.Node) bool {
		id, ok := n.(*ast.Ident)
		if !ok {
			return false
		}
		if _, known := retired[id.Name]; !known {
			retired[id.Name] = hasRetiredWord(id.Name)
		}
		return retired[id.Name]
	})
	require.Empty(t, found, "use a term from the table of names in docs/internals/conventions.md")
}
