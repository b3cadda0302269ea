package operate

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/kubernetes"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/access"
)

func newKubernetes() *cobra.Command {
	cmd := &cobra.Command{
		Use: "kubernetes", Short: "Run a step of the Helm chart", Long: "The Helm chart runs these commands in pods, before an installation or upgrade.",
		Hidden:  true,
		Example: "  kring kubernetes check-removed kring-node-3",
		Args:    cli.RangeArgs(0, 0, "create-secrets or check-removed"), RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newCreateSecrets(), newCheckRemoved())
	return cmd
}

const createSecretsHelp = `Create two Secrets in the namespace of this pod, for a cluster named CLUSTER:

  PREFIX-identities   the five files that 'kring certs new' writes
  PREFIX-token        token, a secret for --bootstrap-token-file

A Secret that exists stays unchanged. The pod's service account needs the right to create Secrets.`

func newCreateSecrets() *cobra.Command {
	return &cobra.Command{
		Use: "create-secrets PREFIX CLUSTER", Short: "Create the identities and the first token as Secrets", Long: createSecretsHelp,
		Example: "  kring kubernetes create-secrets prod-kring prod", Args: cli.RangeArgs(2, 2, "the PREFIX of the Secrets and the name of the CLUSTER"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := identity.CheckName(args[1]); err != nil {
				return exit.With(exit.Usage, err)
			}
			client, err := kubernetes.Open(kubernetes.AccountDir, os.Getenv)
			if err != nil {
				return err
			}
			return createSecrets(cmd.Context(), cmd.OutOrStdout(), client, args[0], args[1])
		},
	}
}

func createSecrets(ctx context.Context, w io.Writer, client *kubernetes.API, prefix, cluster string) error {
	authority, err := identity.NewAuthority(cluster, defaultDays*24*time.Hour)
	if err != nil {
		return err
	}
	identities, err := identity.Files(authority.Identities(), authority.ClientCAs())
	if err != nil {
		return err
	}
	token, _, err := access.NewSecret()
	if err != nil {
		return err
	}
	labels := map[string]string{"app.kubernetes.io/name": prefix, "app.kubernetes.io/part-of": "kring"}
	for _, secret := range []struct {
		name string
		data map[string][]byte
	}{{prefix + "-identities", identities}, {prefix + "-token", map[string][]byte{"token": []byte(token)}}} {
		created, err := client.CreateSecret(ctx, secret.name, labels, secret.data)
		if err != nil {
			return err
		}
		result := "exists, and stays unchanged"
		if created {
			result = "was created"
		}
		if _, err := fmt.Fprintf(w, "The Secret %s %s.\n", secret.name, result); err != nil {
			return err
		}
	}
	return nil
}

func newCheckRemoved() *cobra.Command {
	var flags cli.ClientFlags
	cmd := &cobra.Command{
		Use: "check-removed ID...", Short: "Check that pods are no longer members",
		Long:    "Exit with 0 if no node and no coordinator has one of these IDs. Otherwise, print the commands that remove them.",
		Example: "  kring kubernetes check-removed kring-node-3 kring-node-4", Args: cli.RangeArgs(1, ring.MaxMembers, "the IDs of pods"),
		RunE: func(cmd *cobra.Command, ids []string) error {
			return flags.Call(cmd, func(ctx context.Context, c *rest.Client) error {
				members, err := c.Members(ctx)
				if err != nil {
					return err
				}
				return checkRemoved(members, ids)
			})
		},
	}
	flags.Register(cmd)
	return cmd
}

func checkRemoved(members *api.Members, ids []string) error {
	if !members.CoordinatorsReachable {
		return fmt.Errorf("the members are unknown, because no coordinator answers: %s", members.CoordinatorsError)
	}
	var commands []string
	for i := range members.Nodes {
		if id := members.Nodes[i].Node; slices.Contains(ids, id) {
			commands = append(commands, "'kring remove "+id+" --yes --wait'")
		}
	}
	for _, c := range members.Coordinators {
		if slices.Contains(ids, c.ID) {
			commands = append(commands, "'kring coordinator remove "+c.ID+"'")
		}
	}
	if len(commands) == 0 {
		return nil
	}
	return fmt.Errorf("scaling down would stop members of the cluster: to keep them, raise the number of replicas; to remove them, first run %s",
		strings.Join(commands, " and "))
}
