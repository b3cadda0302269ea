package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/kringdb/kring/internal/parse"
)

var variableReference = regexp.MustCompile(`\$\{[A-Za-z_]\w*(:?[-=?][^}]*)?}`)

// Warnings returns what cmd accepts in its settings, although it does not do what the author probably meant. Apply
// must have run.
func Warnings(cmd *cobra.Command) []string {
	flag := cmd.Flags().Lookup(FileFlag)
	if flag == nil {
		return nil
	}
	return flag.Annotations[warningsAnnotation]
}

// warningsAnnotation keeps the warnings of Apply at FileFlag. The file may be a pipe, so it is read only once.
const warningsAnnotation = "kring-warnings"

// warningsOf returns the warnings about a valid file and the settings that it gives to a command.
func warningsOf(path string, file []byte, values []setting) (warnings []string, _ error) {
	text, err := parse.YAML(file)
	if err != nil {
		return nil, err
	}
	for _, v := range values {
		if reference := variableReference.FindString(v.value); reference != "" {
			warnings = append(warnings, fmt.Sprintf(
				"%s: %s: %s is used as it is, because the file does not expand variables: write the value, "+
					"or set %s",
				v.source, v.name, reference, EnvVarName(v.name)))
		}
	}
	if place := secondDocument(text); place != "" {
		warnings = append(warnings,
			path+": "+place+": only the first YAML document counts: delete the --- or ... above it")
	}
	return warnings, nil
}

// secondDocument returns where the content after the first document begins; empty: there is none.
func secondDocument(text []byte) string {
	documents := yaml.NewDecoder(bytes.NewReader(text))
	for first := true; ; first = false {
		var document yaml.Node
		switch err := documents.Decode(&document); {
		case errors.Is(err, io.EOF):
			return ""
		case err != nil:
			return err.Error() // it names the line
		case !first && len(document.Content) > 0 && !isNull(document.Content[0]):
			return fmt.Sprint("line ", document.Content[0].Line)
		}
	}
}
