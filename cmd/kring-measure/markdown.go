package main

import (
	"fmt"
	"os"

	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/cmd/internal/exit"
)

// markdownPage is the section for a command's tables in the page that a flag names. If path is empty, there is no page.
type markdownPage struct {
	path    string
	section experiment.Place
}

// usage returns the description of --markdown.
func (p markdownPage) usage() string {
	return "also write the tables into this page, between its lines " + p.section.Begin() + " and " + p.section.End()
}

// check returns an error if update could not write the page. It runs before the measurement.
func (p markdownPage) check(flag string) error {
	if p.path == "" {
		return nil
	}
	page, err := os.ReadFile(p.path)
	if err == nil {
		_, err = p.section.Update(string(page), "")
	}
	if err != nil {
		return exit.Usagef("--%s %s: %w", flag, p.path, err)
	}
	return nil
}

// update resections the text in the page's place.
func (p markdownPage) update(text string) error {
	if p.path == "" {
		return nil
	}
	page, err := os.ReadFile(p.path)
	if err != nil {
		return err
	}
	updated, err := p.section.Update(string(page), text)
	if err != nil {
		return fmt.Errorf("%s: %w", p.path, err)
	}
	return os.WriteFile(p.path, []byte(updated), 0o600) // an existing file keeps its mode
}
