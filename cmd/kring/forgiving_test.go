package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/cli/clitest"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/internal/testkit/virtual"
)

func TestVersionFlag(t *testing.T) {
	code, command, errs := kring("version")
	require.Equal(t, exit.OK, code, errs)
	code, flag, errs := kring("--version")
	require.Equal(t, exit.OK, code, errs)
	require.Equal(t, command, flag)
	require.Contains(t, flag, "kring "+versionName())
}

func TestPutIfAbsent(t *testing.T) {
	address, last := clitest.Gateway(t, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusPreconditionFailed)
		_, err := io.WriteString(w, `{"code":"precondition_failed","detail":"the current version is 3","outcome":"none"}`)
		require.NoError(t, err)
	})
	code, _, errs := kring("put", "k", "v", "--if-absent", "--addr", address)
	require.Equal(t, exit.PreconditionFailed, code, errs)
	require.Equal(t, "*", last.Header.Get("If-None-Match"))
}

// TestNegativeArguments checks that a negative number is an argument and not a flag.
func TestNegativeArguments(t *testing.T) {
	var body string
	address, last := clitest.Gateway(t, func(_ http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		require.NoError(t, err)
		body = string(b)
	})
	for args, want := range map[string]string{
		"put n -5": "-5", "put n -0.5 --ttl 5m": "-0.5", "put --ttl 5m n -5": "-5", "--config= put n -1e5": "-1e5", "put -- n -x": "-x", "put n 5": "5",
	} {
		code, _, errs := kring(strings.Fields(strings.Replace(args, "put ", "put --addr="+address+" ", 1))...)
		require.Equal(t, exit.OK, code, "%s: %s", args, errs)
		require.Equal(t, want, body, args)
		require.Equal(t, "/v1/kv-base64/bg", last.URL.Path, args)
	}
	code, _, errs := kring("get", "-5", "--addr", address)
	require.Equal(t, exit.OK, code, errs)
	require.Equal(t, "/v1/kv-base64/LTU", last.URL.Path)
}

// TestPutSaysThatItReadsStandardInput checks that put says that it reads standard input if no value arrives there.
func TestPutSaysThatItReadsStandardInput(t *testing.T) {
	var body string
	address, _ := clitest.Gateway(t, func(_ http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		require.NoError(t, err)
		body = string(b)
	})
	stdin, typed := io.Pipe()
	said, stderr := io.Pipe()
	ended := make(chan int, 1)
	go func() { ended <- run([]string{"put", "k", "--addr", address}, stdin, io.Discard, stderr) }()
	const explained = "kring: reading the value from standard input, until its end (Ctrl-D)\n"
	text := make([]byte, len(explained))
	_, err := io.ReadFull(said, text)
	require.NoError(t, err)
	require.Equal(t, explained, string(text))
	_, err = io.WriteString(typed, "typed")
	require.NoError(t, err)
	require.NoError(t, typed.Close())
	require.Equal(t, exit.OK, <-ended)
	require.Equal(t, "typed", body)

	var errs bytes.Buffer
	require.Equal(t, exit.OK, run([]string{"put", "k", "--addr", address}, strings.NewReader("piped"), io.Discard, &errs))
	require.Equal(t, "piped", body)
	require.Empty(t, errs.String(), "a value that is there needs no word")
}

func TestATimeoutIsCalledOne(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		release := make(chan struct{})
		address, _ := clitest.Gateway(t, func(http.ResponseWriter, *http.Request) { <-release })
		t.Cleanup(func() { close(release) })
		code, _, errs := kring("get", "k", "--timeout", "100ms", "--addr", address)
		require.Equal(t, exit.Failed, code)
		require.Contains(t, errs, "timeout: no answer within")
		require.NotContains(t, errs, "could be reached")
		code, _, errs = kring("put", "k", "v", "--timeout", "100ms", "--addr", address)
		require.Equal(t, exit.OutcomeUnknown, code)
		require.Contains(t, errs, "timeout: no answer within")
		require.Contains(t, errs, "may or may not have happened")
	})
}

// TestErrorsAreJSONToo checks that errors are in JSON wherever -o json stands, even if the error comes before it.
func TestErrorsAreJSONToo(t *testing.T) {
	address, _ := clitest.Gateway(t, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		_, err := io.WriteString(w, `{"code":"not_found","detail":"the key does not exist","status":404,"retryable":false,"outcome":"none"}`)
		require.NoError(t, err)
	})
	type problem struct {
		Error     string   `json:"error"`
		ExitCode  int      `json:"exit_code"`
		Code      string   `json:"code"`
		Status    int      `json:"status"`
		Retryable *bool    `json:"retryable"`
		Outcome   string   `json:"outcome"`
		Warnings  []string `json:"warnings"`
	}
	ask := func(args ...string) (int, problem) {
		code, out, errs := kring(args...)
		require.Empty(t, out)
		var p problem
		require.NoError(t, json.Unmarshal([]byte(errs), &p), "%v: %s", args, errs)
		require.Equal(t, code, p.ExitCode)
		return code, p
	}
	no := false
	code, p := ask("get", "k", "-o", "json", "--addr", address)
	require.Equal(t, exit.NotFound, code)
	require.Equal(t, problem{
		Error: "the key does not exist (404 not_found)", ExitCode: exit.NotFound, Code: "not_found", Status: 404, Retryable: &no, Outcome: "none",
	}, p)
	for _, args := range []string{"gte k -o json", "get k --no-such -ojson", "get -o=json", "members --output json x", "ls a b -o json"} {
		code, p = ask(strings.Fields(args)...)
		require.Equal(t, exit.Usage, code, args)
		require.NotEmpty(t, p.Error, args)
	}
	t.Setenv("KRING_OUTPUT", "json")
	t.Setenv("KRING_TIMEOUTS", "5s")
	_, p = ask("get", "k", "--addr", address)
	require.Equal(t, []string{"the environment variable KRING_TIMEOUTS is not a setting and has no effect, did you mean KRING_TIMEOUT?"}, p.Warnings)
}

// TestNumbersInJSON checks that versions are texts, as scripts for the first release expect, with numbers beside them.
func TestNumbersInJSON(t *testing.T) {
	address, _ := clitest.Gateway(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("ETag", `"8"`)
		w.Header().Set("Kring-TTL", "90")
	})
	for _, args := range []string{"get k", "put k v", "del k"} {
		code, out, errs := kring(append(strings.Fields(args), "-o", "json", "--addr", address)...)
		require.Equal(t, exit.OK, code, errs)
		var v map[string]any
		require.NoError(t, json.Unmarshal([]byte(out), &v))
		require.Equal(t, "8", v["version"], args)
		require.EqualValues(t, float64(8), v["version_number"], args)
	}
}

func TestUnknownVariablesAreNamed(t *testing.T) {
	t.Setenv("KRING_SERVICE_HOST", "10.0.0.1") // as Kubernetes does
	t.Setenv("KRING_REPLICA", "5")
	code, out, errs := kring("version")
	require.Equal(t, exit.OK, code)
	require.Contains(t, out, "kring ")
	require.Equal(t, "kring: warning: the environment variable KRING_REPLICA is not a setting and has no effect, did you mean KRING_REPLICAS?\n", errs)
	code, out, errs = kring("__complete", "get", "-o", "")
	require.Equal(t, exit.OK, code)
	require.Contains(t, out, "json")
	require.NotContains(t, errs, "KRING_REPLICA", "a shell reads this")
}

func TestCompletionOfValues(t *testing.T) {
	address, _ := clitest.Gateway(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, err := io.WriteString(w, `{"coordinators":[{"id":"c1"}],"nodes":[{"node":"n1"},{"node":"n2"}]}`)
		require.NoError(t, err)
	})
	t.Setenv("KRING_ADDR", address)
	const none, byExtension, directories, files = ":4", ":8", ":16", ":0" // what cobra tells the shell
	for args, want := range map[string]string{
		"drain |":                         "n1 n2 " + none,
		"drain n1 |":                      "n1 n2 " + none,
		"undrain n1 |":                    none,
		"replace n1 |":                    "n1 n2 " + none,
		"ring --node |":                   "n1 n2 " + none,
		"coordinator remove |":            "c1 " + none,
		"get |":                           none,
		"put k |":                         none,
		"get k -o |":                      "raw json " + none,
		"status -o |":                     "table json " + none,
		"node --log-format |":             "text json " + none,
		"node --log-level |":              "debug info warn error " + none,
		"node --config |":                 "yaml yml " + byExtension,
		"node --data |":                   directories,
		"coordinator backup |":            files,
		"bench run --workload a --html |": files,
		"node --zone |":                   none,
	} {
		words := strings.Fields(strings.TrimSuffix(args, "|"))
		code, out, errs := kring(append(append([]string{"__complete"}, words...), "")...)
		require.Equal(t, exit.OK, code, "%s: %s", args, errs)
		require.Equal(t, want, strings.Join(strings.Fields(out), " "), args)
	}
}

// TestCompletionWithoutAGateway checks that a completion does not wait long for a gateway that does not answer.
func TestCompletionWithoutAGateway(t *testing.T) {
	release := make(chan struct{})
	address, _ := clitest.Gateway(t, func(http.ResponseWriter, *http.Request) { <-release })
	t.Cleanup(func() { close(release) })
	began := time.Now()
	_, out, _ := kring("__complete", "drain", "--addr", address, "")
	require.Equal(t, ":4\n", out)
	require.Less(t, time.Since(began), cli.CallTimeout)
}

func TestPatternsAreExplained(t *testing.T) {
	address, _ := clitest.Gateway(t, clitest.WithIdleLogs(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, `{"complete":true,"keys":0}`)
	}))
	_, _, errs := kring("export", "users/*", "--addr", address)
	require.Contains(t, errs, "not a pattern: leave out the *")
	_, _, errs = kring("token", "create", "shop", "--write", "users/*", "--addr", address, "--timeout", "10ms")
	require.Contains(t, errs, "not a pattern")
}

// TestBothWaysToAskForJSON tries --json and -o json on every command that has one of them.
func TestBothWaysToAskForJSON(t *testing.T) {
	tried := 0
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
		if cmd.Flag("json") == nil && cmd.Flag("output") == nil {
			return
		}
		for _, flag := range []string{"--json", "-o json"} {
			code, _, errs := kring(strings.Fields(strings.TrimPrefix(cmd.CommandPath(), "kring") + " " + flag + " --help")...)
			require.Equal(t, exit.OK, code, "%s %s: %s", cmd.CommandPath(), flag, errs)
			tried++
		}
	}
	visit(newRoot())
	require.Greater(t, tried, 40)

	address, last := clitest.Gateway(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, err := io.WriteString(w, `{"health":"healthy"}`)
		require.NoError(t, err)
	})
	_, out, errs := kring("status", "--json", "--addr", address)
	require.JSONEq(t, `{"health":"healthy"}`, out, errs)
	kring("put", "k", "v", "--content-type", "--json", "--addr", address)
	require.Equal(t, "--json", last.Header.Get("Content-Type"), "the value of a flag stays")
}

func TestSharesTakePercentages(t *testing.T) {
	for _, test := range [][4]string{
		{"bench diff", "bound", "5%", "0.05"}, {"bench diff", "bound", "0.1", "0.1"}, {"bench run", "hot-keys", "20%", "0.2"},
		{"bench run", "hot-operations", "80 %", "0.8"}, {"node", "weight", "150%", "150"},
	} {
		cmd, _, err := newRoot().Find(strings.Fields(test[0]))
		require.NoError(t, err)
		require.NoError(t, cmd.Flags().Set(test[1], test[2]), test)
		require.Equal(t, test[3], cmd.Flag(test[1]).Value.String(), test)
	}
	code, _, _ := kring("bench", "run", "--rate", "5%")
	require.Equal(t, exit.Usage, code, "a rate is no share")
}

func TestHintsNameTheRightCommand(t *testing.T) {
	for args, hint := range map[string]string{
		"node add": "kring node --id", "node add n4 --host a": "kring node --id", "node list": "kring members", "node ls --json": "kring members",
		"operation list": "kring operations",
	} {
		code, _, errs := kring(strings.Fields(args)...)
		require.Equal(t, exit.Usage, code, args)
		require.Contains(t, errs, hint, args)
	}
}
