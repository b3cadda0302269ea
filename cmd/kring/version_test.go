package main

import (
	"encoding/json"
	"os"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
)

// Programs read the second word of the text, or the fields of the JSON.
func TestVersionKeepsItsFormat(t *testing.T) {
	number, platform := versionName(), runtime.GOOS+"/"+runtime.GOARCH
	require.Regexp(t, `^\d+\.\d+\.\d+$`, number)
	code, out, errs := kring("version")
	require.Equal(t, exit.OK, code, errs)
	require.Equal(t, "kring "+number+" ("+runtime.Version()+", "+platform+")\n", out)

	code, out, errs = kring("version", "-o", "json")
	require.Equal(t, exit.OK, code, errs)
	var fields map[string]string
	require.NoError(t, json.Unmarshal([]byte(out), &fields))
	require.Equal(t, map[string]string{"version": number, "go": runtime.Version(), "platform": platform}, fields)
}

func TestVersionOfTheChart(t *testing.T) {
	chart, err := os.ReadFile("../../deploy/helm/kring/Chart.yaml")
	require.NoError(t, err)
	for _, key := range []string{"version", "appVersion"} {
		require.Contains(t, string(chart), "\n"+key+": "+versionName()+"\n", "run make manifests")
	}
}
