package lab

import (
	"errors"
	"io"
	"os"
	"regexp"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/exit"
)

const resultFileMode = 0o644 // results are for others to read

// inheritedFilePattern matches the names of the files that the shell has opened for this process.
var inheritedFilePattern = regexp.MustCompile(`^/(dev|proc/(self|\d+))/fd/\d+$`)

// OutputFiles holds the files to which a command writes its results. The command opens them before it measures,
// so that a wrong path costs no run.
type OutputFiles struct {
	Command           *cobra.Command
	resultOnStdout    bool // a result goes to standard output
	openFiles         []*os.File
	regularFileByFlag map[string]os.FileInfo
}

// open returns the writer for the path of a flag, or nil if the path is empty. "-" is standard output. It replaces only a regular
// file that the user has named. Pipes, devices and the files of the shell keep what they have.
func (o *OutputFiles) Open(flag, path string) (io.Writer, error) {
	if path == "" {
		return nil, nil
	}
	switch {
	case path == "-" || isFileOf(o.Command.OutOrStdout(), path):
		o.resultOnStdout = true
		return o.Command.OutOrStdout(), nil
	case isFileOf(o.Command.ErrOrStderr(), path):
		return o.Command.ErrOrStderr(), nil
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, resultFileMode) //nolint:gosec // see resultFileMode
	if err != nil {
		return nil, exit.Usagef("the file for --%s: %w", flag, err)
	}
	o.openFiles = append(o.openFiles, file)
	info, err := file.Stat()
	if err != nil {
		return nil, exit.Usagef("the file for --%s: %w", flag, err)
	}
	if !info.Mode().IsRegular() || inheritedFilePattern.MatchString(path) {
		return file, nil
	}
	for other, taken := range o.regularFileByFlag {
		if os.SameFile(taken, info) {
			return nil, exit.Usagef("--%s and --%s name the same file: give each its own", other, flag)
		}
	}
	if o.regularFileByFlag == nil {
		o.regularFileByFlag = make(map[string]os.FileInfo)
	}
	o.regularFileByFlag[flag] = info
	return &lazyTruncateWriter{file: file}, nil
}

// isFileOf reports whether path names the file, pipe or socket behind w. A terminal and /dev/null can be opened twice.
func isFileOf(w io.Writer, path string) bool {
	file, ok := w.(*os.File)
	if !ok {
		return false
	}
	own, err := file.Stat()
	if err != nil || own.Mode()&os.ModeCharDevice != 0 {
		return false
	}
	named, err := os.Stat(path)
	return err == nil && os.SameFile(own, named)
}

// textWriter returns the writer for what users read. It stays apart from a result on standard output.
func (o *OutputFiles) TextWriter() io.Writer {
	if o.resultOnStdout {
		return o.Command.ErrOrStderr()
	}
	return o.Command.OutOrStdout()
}

// Close closes the files that Open has opened.
func (o *OutputFiles) Close() error {
	var failures []error
	for _, file := range o.openFiles {
		failures = append(failures, file.Close())
	}
	return errors.Join(failures...)
}

// lazyTruncateWriter truncates its file at the first write. So a run that fails before it has a result keeps the older
// one.
type lazyTruncateWriter struct {
	file      *os.File
	truncated bool
}

func (w *lazyTruncateWriter) Write(p []byte) (int, error) {
	if !w.truncated {
		if err := w.file.Truncate(0); err != nil {
			return 0, err
		}
		w.truncated = true
	}
	return w.file.Write(p)
}
