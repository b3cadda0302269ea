package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/exit"
)

// CheckTerminal returns a usage error if no operator can answer a question.
func CheckTerminal(cmd *cobra.Command) error {
	if file, ok := cmd.InOrStdin().(*os.File); ok && !IsTerminal(file) {
		return exit.Usagef("standard input is not a terminal: confirm with --yes, or look first with --dry-run")
	}
	return nil
}

// Confirm asks the operator. Any answer but yes is an error.
func Confirm(cmd *cobra.Command, question string) error {
	if _, err := fmt.Fprintf(cmd.ErrOrStderr(), "%s [y/N] ", question); err != nil {
		return err
	}
	answer, err := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	}
	return fmt.Errorf("not confirmed: nothing was changed")
}
