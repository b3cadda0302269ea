package guard_test

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/kringdb/kring/proto/guard"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

var update = flag.Bool("update", false, "write the table in README.md")

const page = "README.md"

// TestEveryMethodHasARule compares the rules with the services of the protocol.
func TestEveryMethodHasARule(t *testing.T) {
	var defined []string
	protoregistry.GlobalFiles.RangeFilesByPackage("kring.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				defined = append(defined, fmt.Sprintf("/%s/%s", service.FullName(), service.Methods().Get(j).Name()))
			}
		}
		return true
	})
	require.ElementsMatch(t, defined, guard.Methods())
	_, err := guard.Caller{Roles: guard.RoleNamed("coordinator")}.Decide("/kring.v1.DataService/New")
	require.Error(t, err, "a method without a rule is refused")
}

// TestTable checks the table in the documentation.
func TestTable(t *testing.T) {
	var b strings.Builder
	b.WriteString("| method | coordinator | node | gateway | admin | token |\n|---|---|---|---|---|---|\n")
	for _, method := range guard.Methods() {
		fmt.Fprintf(&b, "| `%s` |", strings.TrimPrefix(method, "/kring.v1."))
		for _, role := range []string{"coordinator", "node", "gateway", "admin"} {
			mark := " |"
			if needs, err := (guard.Caller{Roles: guard.RoleNamed(role)}).Decide(method); err == nil && needs == guard.NoToken {
				mark = " yes |"
			}
			b.WriteString(mark)
		}
		needs, err := guard.Caller{}.Decide(method)
		if err != nil {
			needs = guard.NoToken
		}
		fmt.Fprintf(&b, " %s |\n", [...]string{"none", "by key", "any", "admin"}[needs])
	}
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	const start, end = "<!-- methods -->\n", "<!-- end -->"
	before, rest, ok := strings.Cut(string(text), start)
	require.True(t, ok)
	_, after, ok := strings.Cut(rest, end)
	require.True(t, ok)
	want := before + start + b.String() + end + after
	if *update {
		require.NoError(t, os.WriteFile(page, []byte(want), 0o644))
		return
	}
	require.Equal(t, want, string(text), "run go test ./proto/guard -run TestTable -update")
}

// TestOnBehalf: a coordinator that forwards the call of somebody with a token does not vouch for the token.
func TestOnBehalf(t *testing.T) {
	coordinator := guard.Caller{Roles: guard.Coordinator}
	needs, err := coordinator.Decide(kringv1.AccessService_PutToken_FullMethodName)
	require.NoError(t, err)
	require.Equal(t, guard.NoToken, needs)
	coordinator.Behalf = true
	needs, err = coordinator.Decide(kringv1.AccessService_PutToken_FullMethodName)
	require.NoError(t, err)
	require.Equal(t, guard.AdminToken, needs)

	out, ok := metadata.FromOutgoingContext(guard.OnBehalf(t.Context(), "secret"))
	require.True(t, ok)
	caller := guard.CallerOf(metadata.NewIncomingContext(t.Context(), out))
	require.True(t, caller.Behalf)
	require.Equal(t, "secret", caller.Token)
}
