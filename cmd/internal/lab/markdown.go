package lab

import (
	"fmt"
	"os"

	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/cmd/internal/exit"
)

// markdownPage is the place for a command's tables in the page that a flag names. If path is empty, there is no page.
type markdownPage struct {
	path  string
	place experiment.Place
}

// usage returns the description of --markdown.
func (p markdownPage) usage() string {
	return "also write the tables into this page, between its lines " + p.place.Begin() + " and " + p.place.End()
}

// check returns an error if update could not write the page. It runs before the measurement.
func (p markdownPage) check(flag string) error {
	if p.path == "" {
		return nil
	}
	page, err := os.ReadFile(p.path)
	if err == nil {
		_, err = p.place.Update(string(page), "")
	}
	if err != nil {
		return exit.Usagef("--%s %s: %w", flag, p.path, err)
	}
	return nil
}

// update replaces the text in the page's place.
func (p markdownPage) update(text string) error {
	if p.path == "" {
		return nil
	}
	page, err := os.ReadFile(p.path)
	if err != nil {
		return err
	}
	updated, err := p.place.Update(string(page), text)
	if err != nil {
		return fmt.Errorf("%s: %w", p.path, err)
	}
	return os.WriteFile(p.path, []byte(updated), 0o600) // an existing file keeps its mode
}

// checkWritable returns an error if the file of a flag cannot be written. It runs before the measurement, and keeps the
// file's content.
func checkWritable(flag, path string) error {
	if path == "" || path == "-" && flag == "json" {
		return nil
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, pageMode)
	if err == nil {
		err = file.Close()
	}
	if err != nil {
		return exit.Usagef("the file for --%s: %w", flag, err)
	}
	return nil
}
