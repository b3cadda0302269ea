// Publish puts figures into the pages. bench/measure runs it at the top of the repository.
//
//	publish sheets DIR TAKEN   each sheet in DIR, after the sentence TAKEN, into its place in bench/results
//	publish missed             prints each goal that a page in bench/results misses
//	publish check              fails if a page has fewer misses than at its last commit, for the same code
package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/internal/sheet"
)

func main() {
	err := errors.New("usage: publish sheets DIR TAKEN, publish missed, or publish check")
	switch args := os.Args[1:]; {
	case len(args) == 3 && args[0] == "sheets":
		err = publishSheets(args[1], args[2], "bench/results")
	case len(args) == 1 && args[0] == "check":
		err = checkMissesStay(".", "bench/results")
	case len(args) == 1 && args[0] == "missed":
		err = printMissedGoals(os.Stdout, "bench/results")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func publishSheets(dir, taken, pages string) error {
	files, err := filepath.Glob(filepath.Join(dir, "*"+sheet.Suffix))
	if err != nil {
		return err
	}
	if len(files) == 0 {
		return fmt.Errorf("%s has no sheet: the measurement was skipped", dir)
	}
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), sheet.Suffix)
		s, err := readSheet(dir, name)
		if err != nil {
			return err
		}
		if err := replaceSection(pages, experiment.Place(name), s.Markdown(taken)); err != nil {
			return err
		}
	}
	return nil
}

func readSheet(dir, name string) (sheet.Sheet, error) {
	file, err := os.ReadFile(filepath.Join(dir, name+sheet.Suffix))
	if err != nil {
		return sheet.Sheet{}, err
	}
	s, err := sheet.Read(bytes.NewReader(file))
	if err != nil {
		return s, fmt.Errorf("the sheet %s: %w", name, err)
	}
	return s, nil
}

func printMissedGoals(w io.Writer, pages string) error {
	files, err := filepath.Glob(filepath.Join(pages, "*.md"))
	if err != nil {
		return err
	}
	var missed []string
	for _, file := range files {
		page, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		for _, row := range sheet.MissedGoals(string(page)) {
			missed = append(missed, "  "+filepath.Base(file)+": "+row+"\n")
		}
	}
	_, err = fmt.Fprintf(w, "Missed goals: %d\n%s", len(missed), strings.Join(missed, ""))
	return err
}

// replaceSection replaces a place in the page of a directory that has it.
func replaceSection(pages string, at experiment.Place, text string) error {
	files, err := filepath.Glob(filepath.Join(pages, "*.md"))
	if err != nil {
		return err
	}
	for _, file := range files {
		page, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		if !bytes.Contains(page, []byte(at.Begin())) {
			continue
		}
		updated, err := at.Update(string(page), text)
		if err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		return os.WriteFile(file, []byte(updated), 0o600)
	}
	return fmt.Errorf("no page in %s has the line %s", pages, at.Begin())
}
