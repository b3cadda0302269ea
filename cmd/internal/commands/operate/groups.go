package operate

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

// groupsView is the output of kring groups without arguments.
type groupsView struct {
	Size       uint32      `json:"group_size"`
	Groups     []groupView `json:"groups"`
	Partitions int         `json:"partitions"`
	Sets       int         `json:"copy_sets"`     // distinct sets of in-sync copies
	Across     int         `json:"across_groups"` // partitions with copies in several groups
}

type groupView struct {
	Number     uint32   `json:"group"`
	Nodes      []string `json:"nodes"`
	Partitions int      `json:"partitions"` // partitions with all their copies in it
}

func groupsOf(r *api.Ring) groupsView {
	v := groupsView{Size: r.Settings.GroupSize, Groups: []groupView{}, Partitions: len(r.Partitions)}
	groupOf, nodes, within, sets := map[string]uint32{}, map[uint32][]string{}, map[uint32]int{}, map[string]bool{}
	for i := range r.Members {
		if m := &r.Members[i]; m.Group != 0 {
			groupOf[m.Node], nodes[m.Group] = m.Group, append(nodes[m.Group], m.Node)
		}
	}
	for i := range r.Partitions {
		p := &r.Partitions[i]
		sets[fmt.Sprint(p.InSync)] = true
		if home := groupOf[p.Primary.Node]; slices.ContainsFunc(p.InSync, func(c api.Replica) bool { return groupOf[c.Node] != home }) {
			v.Across++
		} else {
			within[home]++
		}
	}
	for _, number := range slices.Sorted(maps.Keys(nodes)) {
		v.Groups = append(v.Groups, groupView{number, nodes[number], within[number]})
	}
	v.Sets = len(sets)
	return v
}

func showGroups(ctx context.Context, w io.Writer, c *rest.Client, format string) error {
	r, err := rest.Get[api.Ring](ctx, c, api.RingPath, nil)
	if err != nil {
		return err
	}
	v := groupsOf(r)
	if format == output.JSON {
		return json.NewEncoder(w).Encode(v)
	}
	return v.print(w)
}

func (v *groupsView) print(w io.Writer) error {
	size := "none; 'kring groups 3 --dry-run' shows what they would give"
	if v.Size > 0 {
		size = fmt.Sprintf("%d of at least %d nodes; partitions with copies in several: %d", len(v.Groups), v.Size, v.Across)
	}
	if _, err := fmt.Fprintf(w, "groups          %s\nsets of copies  %d for %d partitions\n", size, v.Sets, v.Partitions); err != nil || len(v.Groups) == 0 {
		return err
	}
	rows := make([][]string, len(v.Groups))
	for i, g := range v.Groups {
		rows[i] = []string{fmt.Sprint(g.Number), strconv.Itoa(g.Partitions), strings.Join(g.Nodes, " ")}
	}
	return output.WriteTable(w, []string{"GROUP", "PARTITIONS", "NODES"}, rows)
}
